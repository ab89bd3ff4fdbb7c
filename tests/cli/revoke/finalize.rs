//! `cluster finalize`, and what `revoke` does before it.

use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::{
    fake::{Action, FakeNode},
    nodes::{Cluster, default_binary, pages},
};
use serde_json::json;

use super::{Site, assert_contains};
use crate::{SHORT_TIMEOUT, fencepost};

/// Starts a node that supports only level 0.
async fn old_site() -> Site {
    let mut cluster = Cluster::new(1).await;
    let old = ["FENCEPOST_TEST_LEVEL_MAX=0".to_owned(), default_binary()];
    cluster.use_binary(1, "env");
    cluster.start_with(1, &[&old[..], &cluster.initial_member_args(1)].concat());
    cluster.wait_until_ready().await;
    cluster.use_binary(1, default_binary());
    Site(cluster)
}

async fn is_finalize_pending(site: &Site) -> bool {
    let address = site.0.layout.http_address(1);
    let (_, metrics) = pages::get(address, "/metrics").await.unwrap();
    let mut lines = metrics.lines();
    let value = lines.find_map(|line| line.strip_prefix("fencepost_finalize_pending "));
    value.unwrap() == "1"
}

/// Checks that both forms of `revoke` refuse, and that `--now` and `--dry-run` work.
async fn expect_only_immediate_revocations(site: &Site) {
    let token = site.take("jobs", "1h").await;
    for arguments in [&format!("jobs {token}"), "--prefix jobs --yes"] {
        let run = site.run(&format!("revoke {arguments}")).await;
        assert_eq!(run.code, Some(3), "{}", run.stderr);
        assert_contains(&run.stderr, &["fencepost cluster finalize", "--now"]);
        assert!(!run.stderr.contains("Found"), "{}", run.stderr);
    }
    site.text("revoke --prefix jobs --dry-run").await;
    site.text(&format!("revoke jobs {token} --now")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upgraded_cluster_lets_holders_stop_once_it_is_finalized() {
    let mut site = old_site().await;
    expect_only_immediate_revocations(&site).await;
    assert_eq!(site.json("cluster status").await["finalize_due"], false);
    assert!(!is_finalize_pending(&site).await);

    site.0.kill_all();
    site.0.start_and_wait().await;
    expect_only_immediate_revocations(&site).await;
    let note = "run `fencepost cluster finalize`";
    assert_contains(&site.text("cluster status --strict").await, &[note]);
    let status = site.json("cluster status").await;
    let own = &status["nodes"][0]["own"];
    assert_eq!([&own["level"], &own["level_max"]], [0, 1]);
    assert_eq!(status["finalize_due"], true);
    assert!(is_finalize_pending(&site).await);

    let text = site.text("cluster finalize").await;
    assert_contains(&text, &["cannot be downgraded"]);
    let expected = json!({"outcome": "finalized", "level": 1, "already": true});
    assert_eq!(site.json("cluster finalize").await, expected);
    assert!(!site.text("cluster status").await.contains(note));
    assert!(!is_finalize_pending(&site).await);
    let token = site.take("jobs", "1h").await;
    site.begin(&format!("jobs {token}"));
}

async fn upgraded_node(action: fn() -> Action) -> FakeNode {
    let node = FakeNode::start(move |call, _| match call {
        "finalize" => action(),
        _ => Action::Answer,
    })
    .await;
    node.configure(|node| node.level_max = 1);
    node
}

#[tokio::test]
async fn an_unknown_outcome_rules_out_a_downgrade() {
    let node = upgraded_node(|| Action::Fail(Failure::new(Reason::UnknownOutcome, "lost"))).await;
    let options = ["--endpoints", &node.address, "--timeout", SHORT_TIMEOUT];
    let finalize = [&["cluster", "finalize"][..], &options].concat();
    let run = fencepost(&finalize).await;
    assert_eq!(run.code, Some(5), "{}", run.stderr);
    assert_contains(&run.stderr, &["no longer safe", "safe to repeat"]);
    let object = fencepost(&[&finalize[..], &["-o=json"]].concat()).await;
    assert_eq!(object.json()["can_have_had_effect"], true);
}
