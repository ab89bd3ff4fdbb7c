//! Which node gets a call. The nodes are fakes, because the steps choose the time and the content of single responses.

use std::{sync::Arc, time::Duration};

use fencepost_proto::failure::{Failure, Reason};
use fencepost_proto::v1::LeftHow;
use fencepost_testing::{fake::Action, proxy::Proxy, waiting::wait_until};
use tokio::{sync::Notify, time::sleep};
use tonic::Status;

use super::{
    commands::{LONG, NO_WAIT, unique},
    driver::Driver,
    fake_nodes::Nodes,
    fixture::POLL_PAUSE,
    language::{Language, reserve_core},
    trials::meets_deadline,
};

pub(super) async fn routing(language: Language) {
    // On a stream, Rust does not probe with `Status`.
    let language = language.with_single_calls(true);
    let five_nodes = async {
        let nodes = Nodes::start(5).await;
        let driver = a_slow_cluster_is_found(language, &nodes).await;
        a_final_refusal_moves_no_calls(&driver, &nodes).await;
        a_late_response_moves_no_calls(&driver, &nodes).await;
        a_denied_probe_cancels_no_waiter(&driver, &nodes).await;
        all_forgotten_connections_are_replaced(&driver, &nodes).await;
    };
    tokio::join!(five_nodes, a_distant_second_cluster_is_noticed(language));
}

fn with_slow_status(call: &str, delay_ms: u64) -> Action {
    match call {
        "status" => Action::Slow(Duration::from_millis(delay_ms), Box::new(Action::Answer)),
        _ => Action::Answer,
    }
}

/// The first timeout of `Status` is too short, so it must grow.
async fn a_slow_cluster_is_found(language: Language, nodes: &Nodes) -> Driver {
    nodes.script(|call| with_slow_status(call, 1_200));
    language.start(&nodes.endpoints()).await
}

async fn a_final_refusal_moves_no_calls(driver: &Driver, nodes: &Nodes) {
    nodes.script(|call| match call {
        "acquire" => Action::Fail(Failure::new(Reason::Limit, "no room")),
        _ => Action::Answer,
    });
    meets_deadline("a final refusal", async || {
        let (node, resource) = (nodes.current(driver).await, unique("refused"));
        driver.request(&resource, LONG, NO_WAIT);
        driver.expect_error(&resource, "failed").await;
        match nodes.current(driver).await == node {
            true => Ok(()),
            false => Err("the client has left a healthy node".into()),
        }
    })
    .await;
}

async fn a_late_response_moves_no_calls(driver: &Driver, nodes: &Nodes) {
    meets_deadline("a late response", async || {
        let next = (nodes.current(driver).await + 1) % nodes.fakes.len();
        let end_wait = start_wait(driver, nodes, || Action::Answer).await;
        nodes.move_calls(driver, next).await;
        end_wait().await;
        match nodes.current(driver).await == next {
            true => Ok(()),
            false => Err("the client has returned to the former node".into()),
        }
    })
    .await;
}

/// A node ends a wait itself if its caller loses the right to it.
async fn a_denied_probe_cancels_no_waiter(driver: &Driver, nodes: &Nodes) {
    meets_deadline("a denied probe", async || {
        let deny = || Action::ProxyStatus(Status::permission_denied("not now"));
        let end_wait = start_wait(driver, nodes, deny).await;
        let (acquires, probes) = (nodes.count("acquire"), nodes.count("status"));
        // A client has reacted to one refusal before it gets the next.
        wait_until("the client probes", || nodes.count("status") >= probes + 2).await;
        end_wait().await;
        match nodes.count("acquire") - acquires {
            0 => Ok(()),
            retries => Err(format!("the waiter was sent {retries} more times")),
        }
    })
    .await;
}

/// Lets the driver wait at its node. The returned function ends the wait without a grant.
async fn start_wait(
    driver: &Driver,
    nodes: &Nodes,
    on_probe: fn() -> Action,
) -> impl AsyncFnOnce() {
    let waited_out = || Action::LeaveQueue(LeftHow::WaitedOut);
    let end = Arc::new(Notify::new());
    let signal = Arc::clone(&end);
    nodes.script(move |call| match call {
        "acquire" => Action::After(Arc::clone(&signal), Box::new(waited_out())),
        "status" => on_probe(),
        _ => Action::Answer,
    });
    let (resource, before) = (unique("awaited"), nodes.count("acquire"));
    driver.request(&resource, LONG, LONG);
    wait_until("the request waits", || nodes.count("acquire") > before).await;
    async move || {
        nodes.script(move |call| match call {
            "acquire" => waited_out(),
            _ => Action::Answer,
        });
        end.notify_waiters();
        // For an attempt that has arrived, but does not wait yet.
        end.notify_one();
        driver.expect(&resource, "not_acquired").await;
    }
}

/// A renewal has time for three timeouts, but not for one at each node.
async fn all_forgotten_connections_are_replaced(driver: &Driver, nodes: &Nodes) {
    nodes.script(|_| Action::Answer);
    meets_deadline("a NAT that forgets five connections", async || {
        for node in 0..nodes.fakes.len() {
            nodes.move_calls(driver, node).await;
        }
        let held = unique("held");
        driver.hold(&held, Duration::from_secs(4)).await;
        let before = nodes.count("renew");
        nodes.proxies.iter().for_each(Proxy::forget_connections);
        wait_until("a renewal or the end of the lease", || {
            nodes.count("renew") > before || driver.losses(&held) > 0
        })
        .await;
        match driver.release(&held).await["lost"] == false {
            true => Ok(()),
            false => Err("the lease was lost".into()),
        }
    })
    .await;
}

/// The second cluster answers after the 200 ms that the first call waits for it.
async fn a_distant_second_cluster_is_noticed(language: Language) {
    let nodes = Nodes::start(2).await;
    nodes.fakes[1].configure(|node| {
        node.cluster = 2;
        node.script = Box::new(|call, _| with_slow_status(call, 400));
    });
    let _core = reserve_core().await;
    meets_deadline("a distant second cluster", async || {
        let driver = Driver::start(&mut language.command(&nodes.endpoints())).await;
        for _ in 0..30 {
            let resource = unique("ambiguous");
            driver.request(&resource, LONG, NO_WAIT);
            let event = driver.next(&resource).await;
            if event["message"]
                .to_string()
                .contains(&format!("{:032x}", 2))
            {
                return Ok(());
            }
            sleep(POLL_PAUSE).await;
        }
        Err("the client still acquires locks".into())
    })
    .await;
}
