//! `inspect` shows both sides of a shared lock.

use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::fake::{Action, FakeNode, grant};
use serde_json::{Value, json};

use super::expect_with_node;
use crate::fake_cluster::assert_says;
use crate::fencepost;
use crate::holding::node;

#[tokio::test]
async fn commands_run_in_the_order_that_inspect_shows() {
    let script = r#"T=$(take shared/3 ann)
        start() { fencepost hold $R --$1 -H $2 --wait 1m -- sh -c "echo $2 >>order" & }
        start exclusive ben; has 'waiting  exclusive .* ben:'
        start shared cat; has 'waiting  shared/.* cat:'
        start exclusive dan; has 'queued   exclusive .* dan:'
        fencepost hold $R/shared/3 -H eve --wait 1m -- true &
        has 'queued   shared .* eve:'
        has "working  shared/3 .* $T  ann"
        has "^The ordinary lock $R is free"
        fencepost inspect $R -o json | grep '"queued":.{"side":"exclusive","position":1,"holder":"dan:.*"shared".*"eve:'
        test ! -e order
        fencepost release $R/shared/3 $T --holder ann
        wait
        test "$(fencepost inspect $R)" = "$R is free."
        echo $(cat order)"#;
    expect_with_node(&[(script, 0, "ben cat dan")]).await;
}

fn holders(grants: &Value) -> Value {
    let grants = grants.as_array().unwrap().iter();
    grants.map(|grant| grant["holder"].clone()).collect()
}

#[tokio::test]
async fn the_tokens_decide_who_works_and_the_other_fields_describe_the_ordinary_lock() {
    let node = node().await;
    for (token, working, waiting) in [
        (3, json!(["gc"]), json!(["ann", "ben"])),
        (5, json!(["ann"]), json!(["gc", "ben"])),
        (7, json!(["ann", "ben"]), json!(["gc"])),
    ] {
        node.configure(|node| {
            node.grants = vec![
                grant("jobs/exclusive", "gc", token),
                grant("jobs/shared/0", "ben", 6),
                grant("jobs/shared/01", "stranger", 1),
                grant("jobs/shared/255", "ann", 4),
                grant("jobs/shared/256", "stranger", 2),
            ];
        });
        let run = fencepost(&["inspect", "jobs", "-ojson", "--endpoints", &node.address]).await;
        let mut printed = run.json();
        let fields = printed.as_object_mut().unwrap();
        let shared = fields.remove("shared_lock").unwrap();
        assert_eq!(holders(&shared["working"]), working);
        assert_eq!(holders(&shared["waiting"]), waiting);
        let ordinary =
            json!({"resource": "jobs", "free": false, "queue": 0, "grant": null, "waiters": []});
        assert_eq!((run.code, printed), (Some(0), ordinary));
    }
}

#[tokio::test]
async fn a_name_is_not_called_free_if_its_parts_cannot_be_read() {
    let fail = || Action::Fail(Failure::new(Reason::PermissionDenied, "needs read"));
    let node = FakeNode::start_with("list", fail).await;
    for command in ["inspect", "wait"] {
        let run = fencepost(&[command, "jobs", "-ojson", "--endpoints", &node.address]).await;
        assert_says(&run, 3, "needs read");
        assert_eq!(run.json()["outcome"], "failed");
    }
}

#[tokio::test]
async fn history_and_revoke_name_the_resources_of_a_shared_lock() {
    let follow_advice = |resource| {
        format!(
            "token=$(take {resource} ann); fencepost revoke $R $token --now 2>log || test $? = 3
            $(grep -o 'fencepost revoke .*' log) >/dev/null; fencepost inspect $R/{resource}"
        )
    };
    expect_with_node(&[
        (
            "fencepost history catalog",
            0,
            "its resources: catalog/exclusive, and catalog/shared/0 to catalog/shared/255.",
        ),
        (
            "fencepost history catalog/exclusive | grep -c shared",
            1,
            "0",
        ),
        (&follow_advice("shared/17"), 0, "is free"),
        (&follow_advice("exclusive"), 0, "is free"),
        (
            "take shared/1 ann; fencepost revoke $R $(take other ben) 2>&1 | grep -c shared",
            1,
            "0",
        ),
    ])
    .await;
}
