//! A client adds little to the load of a busy leader, and keeps its lease. The nodes are fakes, which count the attempts.

use std::time::{Duration, Instant};

use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::{fake::Action, nodes::Cluster, proxy::Proxy, waiting::wait_until};
use futures_util::future::join_all;
use tokio::time::sleep;

use super::{
    commands::{LONG, NO_WAIT, unique},
    driver::Driver,
    fake_nodes::Nodes,
    language::{Language, start_warm},
    trials::{Trial, meets_deadline},
};

const LEADER: usize = 0;
const TTL: Duration = Duration::from_secs(4);

/// Longer than the first timeout of an attempt, and far below the one that follows a slow node.
const DELAY: Duration = Duration::from_millis(1_600);

/// The pause between two releases. Their responses excuse timeouts, and do not change the timeouts of new work.
const RELEASE_PAUSE: Duration = Duration::from_millis(100);

/// The smallest window allows 40 failed attempts a second. Without it, each hold would make two or more.
const FAILURES_PER_SECOND_MAX: usize = 60;

pub(super) async fn slow_node(language: Language) {
    let nodes = Nodes::start(3).await;
    for fake in &nodes.fakes {
        fake.configure(|node| node.lease_ms = TTL.as_millis().try_into().unwrap());
    }
    // No hold ends because the machine is slow.
    let driver = language.with_timeout(LONG).start(&nodes.endpoints()).await;
    meets_deadline("a slow leader", async || {
        with_lease(
            &driver,
            &nodes,
            new_work_stays_at_a_slow_leader(&driver, &nodes),
        )
        .await
    })
    .await;
    meets_deadline("an overloaded leader", async || {
        with_lease(&driver, &nodes, retries_are_paced(&driver, &nodes)).await
    })
    .await;
}

/// A new client must not give up each handshake that takes longer than its first attempt.
pub(super) async fn slow_handshake(language: Language) {
    let mut cluster = Cluster::new(1).await;
    let proxy = Proxy::start(cluster.layout.client_address(1));
    let address = proxy.address().to_string();
    cluster.set_flag("advertise", &address);
    cluster.use_tls();
    cluster.start_and_wait().await;
    // With that of TCP, the handshake takes four times as long.
    proxy.set_delay(Duration::from_millis(300));
    start_warm(language.command(&address).envs(cluster.tls_variables())).await;
}

/// Runs `step` at the leader. The client must keep a lease meanwhile, open no connection, and send no Acquire to a follower.
async fn with_lease(driver: &Driver, nodes: &Nodes, step: impl Future<Output = Trial>) -> Trial {
    nodes.script(|_| Action::Answer);
    nodes.move_calls(driver, LEADER).await;
    nodes.name_leader(&nodes.proxies[LEADER].address().to_string());
    let held = unique("held");
    driver.hold(&held, TTL).await;
    let forwarded = || nodes.count("acquire") - nodes.fakes[LEADER].count("acquire");
    let connections = || nodes.proxies.iter().map(Proxy::connections).sum::<usize>();
    let before = (forwarded(), connections());
    let (trial, ()) = tokio::join!(step, sleep(TTL));
    let added = (forwarded() - before.0, connections() - before.1);
    if driver.release(&held).await["lost"] != false {
        return Err("the lease was lost".into());
    }
    match added {
        (0, 0) => trial,
        (attempts, connections) => Err(format!(
            "{attempts} attempts went to followers, and {connections} connections were opened"
        )),
    }
}

async fn new_work_stays_at_a_slow_leader(driver: &Driver, nodes: &Nodes) -> Trial {
    const HOLDS: usize = 16;
    let spare = request_many(driver, 80);
    expect_held(driver, &spare).await;
    nodes.script(|call| match call {
        "acquire" => Action::Slow(DELAY, Box::new(Action::Answer)),
        _ => Action::Answer,
    });
    let attempts = async || {
        let before = nodes.count("acquire");
        expect_held(driver, &request_many(driver, HOLDS)).await;
        nodes.count("acquire") - before
    };
    let releases = async {
        for resource in &spare {
            driver.send("release", resource);
            sleep(RELEASE_PAUSE).await;
        }
        std::future::pending().await
    };
    // The first holds time out once. The later ones do not, because the client has learned how slow the node is.
    let (first, later) = tokio::select! {
        counts = async { (attempts().await, attempts().await) } => counts,
        counts = releases => counts,
    };
    match first <= 2 * HOLDS && later == HOLDS {
        true => Ok(()),
        false => Err(format!(
            "{HOLDS} holds took {first} attempts, and the next ones {later}"
        )),
    }
}

async fn retries_are_paced(driver: &Driver, nodes: &Nodes) -> Trial {
    const HOLDS: usize = 100;
    nodes.script(|call| match call {
        "acquire" => {
            let failure = Failure::new(Reason::Overloaded, "the node is late");
            Action::Fail(failure.retry_after(Duration::from_millis(50)))
        }
        _ => Action::Answer,
    });
    let before = nodes.count("acquire");
    let resources = request_many(driver, HOLDS);
    let attempts = || nodes.count("acquire") - before;
    // Each failure shrinks the window by half a permit, from twice the permits in use.
    wait_until("the window has shrunk", || attempts() >= 4 * HOLDS).await;
    let (started, earlier) = (Instant::now(), attempts());
    sleep(Duration::from_secs(2)).await;
    let count = attempts() - earlier;
    let allowed = FAILURES_PER_SECOND_MAX * usize::try_from(started.elapsed().as_secs()).unwrap();

    nodes.script(|_| Action::Answer);
    expect_held(driver, &resources).await;
    match count <= allowed {
        true => Ok(()),
        false => Err(format!(
            "{count} attempts have failed, instead of {allowed}"
        )),
    }
}

fn request_many(driver: &Driver, count: usize) -> Vec<String> {
    let resources: Vec<_> = (0..count).map(|_| unique("new")).collect();
    for resource in &resources {
        driver.request(resource, LONG, NO_WAIT);
    }
    resources
}

async fn expect_held(driver: &Driver, resources: &[String]) {
    join_all(resources.iter().map(|it| driver.expect(it, "held"))).await;
}
