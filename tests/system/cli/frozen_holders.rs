//! A holder freezes, and the next one gets the lock of a real node.

use std::time::{Duration, Instant};

use fencepost_testing::{
    binary,
    json_api::JsonConnection,
    nodes::Cluster,
    running::{Running, processes_naming, wait_until_gone},
    waiting::block_until,
};
use rustix::process::Signal;
use serde_json::json;

use crate::{guarded_file::LOCK, holding::expect_code};

/// A job that only SIGKILL ends. Its processes have the path `job` in their environment.
const STUBBORN: &str =
    r#"env JOB=$PWD/job sh -c 'trap "" TERM; echo running; while :; do kill -STOP $$; done'"#;

/// The lease outlasts the test, so only a release lets the next holder in.
const LIMITED: &str = "--ttl 10m --at-most 6s --grace 2s";

struct Machine {
    cluster: Cluster,
    files: tempfile::TempDir,
}

impl Machine {
    async fn start() -> Self {
        let (mut cluster, files) = (Cluster::new(1).await, tempfile::tempdir().unwrap());
        cluster.start_and_wait().await;
        Self { cluster, files }
    }

    fn run(&self, script: &str) -> Running {
        let mut shell = binary::shell("bash");
        shell.args(["-ec", script]).current_dir(&self.files);
        Running::start(shell.env("FENCEPOST_ENDPOINTS", self.cluster.endpoints()))
    }

    fn hold(&self, arguments: &str) -> Running {
        self.run(&format!("exec fencepost hold {arguments}"))
    }

    /// The wait is shorter than the default TTL.
    fn expect_next_holder(&self, lock: &str) {
        expect_code(self.hold(&format!("{lock} --wait 20s -- true")), 0);
    }

    fn wait_until_jobs_end(&self) {
        wait_until_gone(&self.files.path().join("job"));
    }
}

fn expect_maximum(hold: Running) -> String {
    let printed = expect_code(hold, 124);
    assert!(printed.contains("its maximum of 6s"), "{printed}");
    printed
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_kind_of_hold_ends_at_its_maximum() {
    let machine = Machine::start().await;
    let detach = "t=$(fencepost acquire e --quiet); fencepost detach e $t --keep 10m >ticket; true";
    expect_code(machine.run(detach), 0);
    let started = Instant::now();
    let holds = [
        ("a --at-least 6s", "", "a"),
        ("b c", "", "b c"),
        ("d --slots 1", "", "d --slots 1"),
        ("--resume - <ticket", "", "e"),
        ("f", "fencepost hold g --ttl 5s --", "f g"),
        ("h", "setsid --wait", "h"),
    ];
    let holds = holds.map(|(lock, wrapper, next)| {
        let mut hold = machine.hold(&format!("{lock} {LIMITED} -- {wrapper} {STUBBORN}"));
        hold.wait_for("running");
        (hold, next)
    });
    for (hold, next) in holds {
        machine.expect_next_holder(next);
        assert!(started.elapsed() >= Duration::from_secs(6));
        expect_maximum(hold);
    }
    machine.wait_until_jobs_end();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_command_can_clean_up_and_the_wait_does_not_count() {
    let machine = Machine::start().await;
    expect_code(machine.run("fencepost acquire a --ttl 7s"), 0);
    let job = r#"sh -c 'trap "echo tidied; exit 0" TERM; kill -STOP $$'"#;
    let printed = expect_maximum(machine.hold(&format!("a {LIMITED} --wait 1m -- {job}")));
    assert!(printed.contains("tidied"), "{printed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_watchdog_enforces_the_maximum_of_a_frozen_hold() {
    let machine = Machine::start().await;
    let mut hold = machine.hold(&format!("a {LIMITED} -- {STUBBORN}"));
    hold.wait_for("running");
    hold.signal(Signal::STOP);
    // The arguments of `hold` also have the path.
    let own = [hold.pid().to_string()];
    block_until("the job ends", || {
        processes_naming(&machine.files.path().join("job")) == own
    });
    hold.signal(Signal::CONT);
    expect_maximum(hold);
    machine.expect_next_holder("a");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_slot_holder_and_a_frozen_first_waiter_lose_their_leases() {
    let machine = Machine::start().await;
    let mut holder = machine.hold(&format!("a --slots 1 --ttl 4s -- {STUBBORN}"));
    holder.wait_for("running");
    let waiter = machine.hold("a --slots 1 --wait 10m -- true");
    let is_first = "until fencepost list | grep a/slots/queue; do sleep 0.05; done";
    expect_code(machine.run(is_first), 0);
    waiter.signal(Signal::STOP);
    holder.signal(Signal::STOP);
    machine.expect_next_holder("a --slots 1");
    for (frozen, code) in [(holder, 124), (waiter, 0)] {
        frozen.signal(Signal::CONT);
        expect_code(frozen, code);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_maximum_frees_the_lock_of_a_guarded_file() {
    let machine = Machine::start().await;
    let mut frozen = machine.hold(&format!("a {LIMITED} -- flock {LOCK} {STUBBORN}"));
    frozen.wait_for("running");
    let next = "a --wait 20s -- fencepost guard write report -- echo new";
    expect_code(machine.hold(next), 0);
    expect_maximum(frozen);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_holder_over_http_keeps_the_lock_for_its_ttl_and_blocks_no_admission() {
    let machine = Machine::start().await;
    let address = machine.cluster.endpoints().parse().unwrap();
    let call = async |name: &str, body: &serde_json::Value| {
        let mut connection = JsonConnection::open(address).await.unwrap();
        (connection.call(name, body).await.unwrap(), connection)
    };
    let started = Instant::now();
    let acquire = json!({"resource": "a", "ttl_ms": 3_000, "wait_ms": 20_000});
    let (old, _open) = call("acquire", &acquire).await;
    let (admitted, _also_open) = call("admit", &old.body).await;
    assert_eq!(admitted.status, 200);
    let (new, _) = call("acquire", &acquire).await;
    assert!(started.elapsed() >= Duration::from_secs(3));
    assert_eq!(call("admit", &new.body).await.0.status, 200);
    for name in ["renew", "admit"] {
        assert_eq!(call(name, &old.body).await.0.status, 409);
    }
}
