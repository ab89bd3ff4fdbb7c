//! Which processes `fencepost hold` takes for its job: all descendants of the command, and nothing that it has inherited.

use std::{fs, path::Path};

use fencepost_proto::v1::EndedHow;
use fencepost_testing::{
    binary,
    fake::{Action, FakeNode},
    running::Running,
    waiting::{block_until, wait_until},
};
use rustix::process::{Pid, Signal, kill_process};

use crate::holding::{UP, expect_code, hold, node, watchdog_of};

/// Writes its process id to the file `$0`, and stays with an empty environment and no trace of the job in its arguments.
const STAY: &str = "sh -c 'echo $$ >$0.new; mv $0.new $0; exec env -i sleep 600'";

/// A process that the job has started with [`STAY`]. It ends with the test.
struct Stayer(Pid);

impl Stayer {
    fn named(files: &Path, name: &str) -> Self {
        let file = files.join(name);
        block_until(name, || file.exists());
        let pid = fs::read_to_string(file).unwrap().trim().parse().unwrap();
        Self(Pid::from_raw(pid).unwrap())
    }

    fn runs(&self) -> bool {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.0.as_raw_pid()));
        stat.is_ok_and(|stat| !stat.contains(") Z "))
    }
}

impl Drop for Stayer {
    fn drop(&mut self) {
        if self.runs() {
            let _ = kill_process(self.0, Signal::KILL);
        }
    }
}

/// Starts a daemon, and a step that has its own session and a living parent, as below `su`. Then it runs `end`.
fn job(end: &str) -> String {
    format!(
        "exec >$1/log 2>&1; setsid -f {STAY} $1/daemon; setsid -f -w {STAY} $1/step & \
         until test -e $1/daemon -a -e $1/step; do sleep 0.02; done; {end}"
    )
}

const IDLE: &str = "touch $1/idle; while :; do sleep 0.05; done";

/// Returns the daemon and the step of [`job`].
fn stayers(files: &Path) -> [Stayer; 2] {
    ["daemon", "step"].map(|name| Stayer::named(files, name))
}

fn wait_until_idle(files: &Path) {
    block_until("the command idles", || files.join("idle").exists());
}

fn revoke(node: &FakeNode) {
    node.configure(|node| {
        node.script = Box::new(|call, _| match call {
            "renew" => Action::Ended(EndedHow::Revoked),
            _ => Action::Answer,
        });
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn daemons_stay_unless_the_command_has_crashed() {
    let node = node().await;
    for (end, code, stays) in [
        ("exit 0", 0, true),
        ("exit 1", 1, true),
        ("exit 255", 255, true),
        ("kill -PIPE $$", 141, true),
        ("kill -KILL $$", 137, false),
        ("exit 143", 143, false),
    ] {
        let files = tempfile::tempdir().unwrap();
        let options = ["--end-remaining", "--grace", "300ms"];
        let printed = expect_code(hold(&node, &options, &job(end), files.path()), code);
        let running = stayers(files.path()).map(|it| it.runs());
        assert_eq!((running, printed.as_str()), ([stays, false], ""), "{end}");
    }
    assert_eq!(node.count("release"), 6);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancelled_job_loses_all_processes_and_its_minimum_hold() {
    for (options, releases) in [
        ("--at-least 10m", 1),
        ("--at-least 10m --keep-after-failure", 0),
    ] {
        let (node, files) = (node().await, tempfile::tempdir().unwrap());
        let script = job(&format!("trap 'exit 0' TERM; {IDLE}"));
        let running = hold(
            &node,
            &Vec::from_iter(options.split(' ')),
            &script,
            files.path(),
        );
        wait_until_idle(files.path());
        running.signal(Signal::TERM);
        expect_code(running, 0);
        assert_eq!(stayers(files.path()).map(|it| it.runs()), [false; 2]);
        assert_eq!(node.count("release"), releases, "{options}");
    }
}

/// Each of the ways in which a job is ended from outside.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_daemons_of_a_finished_command_outlast_any_end_of_the_wait() {
    for is_finished in [false, true] {
        for cause in ["revoke", "stop hold", "kill hold", "kill watchdog"] {
            println!("{cause}, finished: {is_finished}");
            let (node, files) = (node().await, tempfile::tempdir().unwrap());
            node.configure(|node| node.lease_ms = 4_000);
            let script = job(if is_finished { "true" } else { IDLE });
            let mut running = hold(&node, &["--ttl", "4s"], &script, files.path());
            match is_finished {
                true => drop(running.wait_for("--end-remaining")),
                false => wait_until_idle(files.path()),
            }
            let [daemon, step] = stayers(files.path());
            match cause {
                "revoke" => revoke(&node),
                "stop hold" => running.signal(Signal::STOP),
                "kill hold" => running.signal(Signal::KILL),
                _ => kill_process(watchdog_of(&running), Signal::KILL).unwrap(),
            }
            wait_until("the step ends", || !step.runs()).await;
            if cause == "stop hold" {
                running.signal(Signal::CONT);
            }
            let expected = (cause != "kill hold").then_some(124);
            assert_eq!(running.end().code(), expected, "{}", running.printed());
            wait_until("the daemon stays or ends", || daemon.runs() == is_finished).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_signal_during_the_wait_does_not_turn_a_step_into_a_daemon() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    let mut running = hold(&node, &[], &job("true"), files.path());
    running.wait_for("--end-remaining");
    running.signal(Signal::TERM);
    expect_code(running, 143);
    assert_eq!(stayers(files.path()).map(|it| it.runs()), [true, false]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_nested_hold_keeps_its_daemon_and_signals_its_own_command() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    let slow_cleanup = "trap 'echo TERM >>$1/signals; end=1' TERM; touch $1/idle; \
                        until test $end; do sleep 0.05; done; sleep 0.3";
    fs::write(files.path().join("finished.sh"), job("true")).unwrap();
    fs::write(files.path().join("running.sh"), slow_cleanup).unwrap();
    let inner = format!(
        "{} hold inner --endpoints {} -- sh",
        binary::path(),
        node.address
    );
    let script = format!(
        "{inner} $1/finished.sh $1 2>$1/notice & {inner} $1/running.sh $1 & \
         until test -s $1/notice -a -e $1/idle; do sleep 0.05; done; exit 3"
    );
    expect_code(hold(&node, &["--grace", "2s"], &script, files.path()), 3);
    assert_eq!(stayers(files.path()).map(|it| it.runs()), [true, false]);
    let signals = fs::read_to_string(files.path().join("signals")).unwrap();
    assert_eq!(signals, "TERM\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inherited_processes_are_neither_awaited_nor_ended() {
    let node = node().await;
    for (command, code) in [
        ("true", 0),
        ("kill -KILL $$", 137),
        ("sleep 600 & kill -KILL $PPID; wait", 124),
    ] {
        let files = tempfile::tempdir().unwrap();
        let script = format!(
            "{STAY} sidecar >log 2>&1 & exec fencepost hold jobs --endpoints {} -- sh -c '{command}'",
            node.address
        );
        let mut shell = binary::shell("sh");
        expect_code(
            Running::start(shell.args(["-c", &script]).current_dir(&files)),
            code,
        );
        assert!(Stayer::named(files.path(), "sidecar").runs(), "{command}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_gets_the_descriptors_of_its_caller_and_no_others() {
    let node = node().await;
    let outputs = ["", "fencepost hold jobs --"].map(|wrapper| {
        let script = format!("echo typed | {wrapper} sh -c 'cat; ls /proc/$$/fd' 7</dev/null");
        let mut shell = binary::shell("sh");
        shell
            .args(["-c", &script])
            .env("FENCEPOST_ENDPOINTS", &node.address);
        expect_code(Running::start(&mut shell), 0)
    });
    assert!(outputs[0].starts_with("typed\n0\n"), "{}", outputs[0]);
    assert_eq!(outputs[0], outputs[1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_watchdog_is_continued() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    let script = format!("echo {UP}; kill -STOP $PPID; exit 5");
    expect_code(hold(&node, &[], &script, files.path()), 5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_process_whose_main_thread_has_exited_still_counts() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    let source = "#include <pthread.h>\n#include <unistd.h>\n\
                  static void *work(void *none) { sleep(600); return none; }\n\
                  int main(void) { pthread_t thread; pthread_create(&thread, 0, work, 0); pthread_exit(0); }";
    fs::write(files.path().join("worker.c"), source).unwrap();
    let script = "cd $1 && cc -pthread -o worker worker.c && { ./worker & }";
    let mut running = hold(&node, &[], script, files.path());
    running.wait_for("remaining processes run: worker ");
    running.signal(Signal::TERM);
    expect_code(running, 143);
}

/// As after `su user -c '(helper &); work' &`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_step_is_ended_although_its_session_has_an_orphan() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    let step = format!("({STAY} $1/orphan &); exec {STAY} $1/step");
    fs::write(files.path().join("step.sh"), step).unwrap();
    let script = "exec >$1/log 2>&1; setsid -f -w sh $1/step.sh $1 & \
                  until test -e $1/orphan -a -e $1/step; do sleep 0.02; done; exit 1";
    expect_code(hold(&node, &["--grace", "300ms"], script, files.path()), 1);
    let stayers = ["step", "orphan"].map(|name| Stayer::named(files.path(), name));
    assert_eq!(stayers.map(|it| it.runs()), [false; 2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_daemon_may_start_another_one_while_the_job_is_ended() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    let daemon = format!("until test -e $1/term; do sleep 0.02; done; setsid -f {STAY} $1/service");
    fs::write(files.path().join("daemon.sh"), daemon).unwrap();
    let script = "exec >$1/log 2>&1; setsid -f sh $1/daemon.sh $1; \
                  (trap \"touch $1/term\" TERM; touch $1/up; while :; do sleep 0.05; done) & \
                  until test -e $1/up; do sleep 0.02; done; exit 1";
    expect_code(hold(&node, &["--grace", "2s"], script, files.path()), 1);
    assert!(Stayer::named(files.path(), "service").runs());
}

/// A service manager signals all processes of a service, and `hold` may be the last to run.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn work_that_sigterm_has_ended_is_no_success_for_a_paused_hold() {
    let (node, files) = (node().await, tempfile::tempdir().unwrap());
    let script = format!("{STAY} $1/work &");
    let mut running = hold(&node, &["--at-least", "10m"], &script, files.path());
    running.wait_for("--end-remaining");
    let (work, watchdog) = (
        Stayer::named(files.path(), "work"),
        Stayer(watchdog_of(&running)),
    );
    running.signal(Signal::STOP);
    let status = format!("/proc/{}/stat", running.pid());
    block_until("hold stops", || {
        fs::read_to_string(&status).unwrap().contains(") T ")
    });
    running.signal(Signal::TERM);
    kill_process(work.0, Signal::TERM).unwrap();
    block_until("the watchdog exits", || !watchdog.runs());
    running.signal(Signal::CONT);
    expect_code(running, 143);
    assert_eq!(node.count("release"), 1);
}
