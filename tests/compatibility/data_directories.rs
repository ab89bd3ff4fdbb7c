//! The data directories of every release open whole.

use std::{path::PathBuf, thread};

use fencepost_issuer::{Level, Machine};
use fencepost_server::{
    config::{Config, Sources},
    node::{Hosting, Listeners, Node},
};
use fencepost_testing::waiting::{TIMEOUT, block_until, eventually};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::{
    recorded,
    recorded_cluster::{NODES, RecordedCluster},
};

/// With a correct clock, the tokens of a new leader would increase even if the stored floor were lost.
#[test]
#[cfg_attr(
    not(debug_assertions),
    ignore = "only debug builds can shift their clock"
)]
fn a_killed_cluster_continues_even_with_clocks_in_the_past() {
    assert_all_continue("killed.tar.gz", -20);
}

#[test]
#[cfg_attr(
    not(debug_assertions),
    ignore = "only debug builds can shift their clock"
)]
fn a_stopped_cluster_continues_after_twenty_years() {
    assert_all_continue("stopped.tar.gz", 20);
}

/// A cluster mostly waits for its elections, so two run at a time.
fn assert_all_continue(name: &str, years: i32) {
    let runtime = Runtime::new().unwrap();
    let continue_each = |archives: &[PathBuf]| {
        for archive in archives {
            let cluster = runtime.block_on(RecordedCluster::unpack(archive));
            assert_continues(&shift_clocks(cluster, years));
        }
    };
    let archives = recorded(name);
    let (first, second) = archives.split_at(archives.len() / 2);
    thread::scope(|scope| {
        scope.spawn(|| continue_each(first));
        continue_each(second);
    });
}

fn shift_clocks(mut cluster: RecordedCluster, years: i32) -> RecordedCluster {
    let seconds = (years * 365 * 24 * 3600).to_string();
    let variable = ("FENCEPOST_TEST_CLOCK_SHIFT_SECONDS", seconds);
    cluster.shell.variables.push(variable);
    cluster
}

/// A leader removes the waiters after 2 s, because their clients are gone. So each node runs alone here, in this
/// process. Then no other node can repair its state, either.
#[tokio::test]
async fn each_directory_has_all_waiters_in_order() {
    for archive in [recorded("stopped.tar.gz"), recorded("killed.tar.gz")].concat() {
        let cluster = RecordedCluster::unpack(&archive).await;
        for id in NODES {
            let directory = cluster.shell.path(&format!("node-{id}"));
            let sources = Sources::from_flags([
                ("node-id", id.to_string().as_str()),
                ("data-dir", directory.to_str().unwrap()),
                ("issuer", "orders"),
                ("join", "true"),
                ("listen", "127.0.0.1:0"),
                ("peer-listen", "127.0.0.1:0"),
                ("http-listen", "127.0.0.1:0"),
            ]);
            let config = Config::from_sources(&sources).unwrap();
            let listeners = Listeners::bind(&config).await.unwrap();
            let node = Node::start(&config, listeners, Hosting::Embedded)
                .await
                .unwrap();
            let waiters = eventually("the node has all waiters", TIMEOUT, async || {
                let waiters = node.raft().state().read(|state| queue(state.machine()))?;
                (waiters.len() >= cluster.reported("waiters").len()).then_some(waiters)
            });
            assert_kept(
                &cluster.report["waiters"],
                &waiters.await.into(),
                &["event", "attempt"],
            );
            node.close().await;
        }
    }
}

fn queue(machine: &Machine) -> Vec<Value> {
    let resource = "queue".parse().unwrap();
    let waiters = machine.waiters(&resource).map(|waiter| {
        json!({
            "resource": waiter.resource.as_str(),
            "holder": waiter.holder.as_str(),
            "position": machine.position(&resource, &waiter.holder),
            "request_id": waiter.request.to_string(),
            "ttl_ms": waiter.ttl.as_ms(),
            "wait_ms": waiter.wait_ms,
        })
    });
    waiters.collect()
}

fn assert_continues(cluster: &RecordedCluster) {
    let shell = &cluster.shell;
    let number = |token: &Value| token.as_str().unwrap().parse::<u64>().unwrap();
    let mut last_token = number(&cluster.report["status"]["last_token"]);
    let mut grants = cluster.reported("grants").to_vec();
    // Releases before 0.2.0 report no level.
    let mut level = cluster.report["status"]["level"].as_u64().unwrap_or(0);
    // The nodes are killed after each round. The names sort after those of the recorded grants.
    for resource in ["today/1", "today/2"] {
        let nodes = cluster.start(&NODES);
        assert_kept(
            &json!(grants),
            &shell.json("list")["grants"],
            // The leader removes the waiters after 2 s, so another test checks them.
            &["age_ms", "remaining_ms", "queue"],
        );
        for mark in cluster.reported("marks") {
            let line = format!("guard high-water {}", mark["resource"]);
            assert_kept(mark, &shell.json(&line), &[]);
        }
        let status = shell.json("status");
        for field in ["cluster_id", "issuer", "members"] {
            let old = &cluster.report["status"][field];
            assert_kept(old, &status[field], &["matched_index", "last_contact_ms"]);
        }
        assert_same_history(cluster);
        // The second round opens the same data at the newest level.
        let (finalized, newest) = (shell.json("cluster finalize"), Level::NEWEST.get().into());
        assert_eq!(finalized["already"], level == newest, "{finalized}");
        level = newest;

        let token = number(&shell.json(&format!("acquire {resource} --ttl 1h"))["token"]);
        assert!(token > last_token, "{token} after {last_token}");
        last_token = token;
        grants.push(json!({ "resource": resource, "token": token.to_string() }));
        let Value::Object(old) = grants.remove(0) else {
            panic!("a grant is an object")
        };
        shell.text(&format!(
            "release {} {} --holder {}",
            old["resource"], old["token"], old["holder"]
        ));
        drop(nodes);
        // The next start writes new files. A running node would create them again.
        for id in NODES {
            std::fs::remove_file(shell.path(&format!("node-{id}.audit"))).unwrap();
        }
    }
}

/// Each node starts from its snapshot and applies its log again. It must write the audit lines that the release
/// wrote, with the same outcomes, events and hashes.
fn assert_same_history(cluster: &RecordedCluster) {
    let index = |line: &Value| line["index"].as_u64().unwrap();
    let old = cluster.shell.audit_lines("audit.jsonl");
    let last = index(old.last().unwrap());
    for id in NODES {
        let mut new = Vec::new();
        block_until("the node applies the recorded log", || {
            new = cluster.shell.audit_lines(&format!("node-{id}.audit"));
            new.last().is_some_and(|line| index(line) >= last)
        });
        let snapshot = index(&new[0]);
        assert!(
            (1..last).contains(&snapshot),
            "node {id} starts at {snapshot}"
        );
        let replayed = old.iter().filter(|line| index(line) > snapshot);
        for (old, new) in replayed.zip(&new[1..]) {
            assert_kept(old, new, &["at"]);
        }
    }
}

/// Objects may have new fields. Everything else must be equal, except the values of the fields in `varying`.
pub(crate) fn assert_kept(old: &Value, new: &Value, varying: &[&str]) {
    assert!(
        is_kept(old, new, varying),
        "recorded: {old:#}\ntoday: {new:#}"
    );
}

fn is_kept(old: &Value, new: &Value, varying: &[&str]) -> bool {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => old.iter().all(|(name, old)| {
            varying.contains(&name.as_str())
                || new.get(name).is_some_and(|new| is_kept(old, new, varying))
        }),
        (Value::Array(old), Value::Array(new)) => {
            old.len() == new.len()
                && old
                    .iter()
                    .zip(new)
                    .all(|(old, new)| is_kept(old, new, varying))
        }
        _ => old == new,
    }
}

#[test]
fn only_new_fields_and_varying_values_may_differ() {
    let old = json!([{ "token": "1", "at": 1 }]);
    assert_kept(&old, &json!([{ "token": "1", "at": 2, "new": 3 }]), &["at"]);
    for new in [
        json!([]),
        json!([{}]),
        json!([{ "token": 1 }]),
        json!([{ "token": "2" }]),
    ] {
        assert!(!is_kept(&old, &new, &["at"]), "{new}");
    }
}
