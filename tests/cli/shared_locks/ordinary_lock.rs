//! Plain `hold` and `wait` warn if a shared lock of the same name is in use.

use fencepost_testing::{
    binary,
    fake::{Action, FakeNode, grant},
    running::Running,
};

use super::expect_with_node;
use crate::fencepost;
use crate::holding::{expect_code, node};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hold_and_wait_warn_of_either_side_but_not_of_similar_names() {
    for resource in ["jobs/exclusive", "jobs/shared/255"] {
        let node = node().await;
        let held = ["a/exclusively", "a/shared/256", "jobs", resource];
        node.configure(|node| node.grants = held.map(|name| grant(name, "ann", 7)).to_vec());
        let start = |arguments: &[&str]| {
            let mut command = binary::fencepost(arguments);
            Running::start_typed(command.env("FENCEPOST_ENDPOINTS", &node.address))
        };
        let warning = "warning: jobs is in use as a shared lock";
        start(&["wait", "jobs"]).wait_for(warning);

        let mut hold = start(&["hold", "a", "jobs", "--", "sh", "-c", "read line"]);
        hold.wait_for(warning);
        hold.type_in("\n");
        let printed = expect_code(hold, 0);
        assert_eq!(printed.matches("warning").count(), 1, "{printed}");
        // One call for each of the three names, with room for retries on a busy machine.
        assert!(node.count("list") < 6);
    }
}

#[tokio::test]
async fn the_check_looks_past_ordinary_locks_and_spares_a_job_that_holds_both() {
    // The names are checked in sorted order, so the warning about `$R` comes last. No shared lock has 160 characters.
    let script = r#"for n in $(seq 10); do take a$n ann; done; take shared/3 ann
        fencepost hold both --shared -- fencepost hold $(printf %0160d 0) both $R --at-most 50s 2>log -- \
            sh -c 'until grep "$R is in use" log; do sleep 0.05; done'
        echo warnings: $(grep -c 'in use as a shared lock' log)"#;
    expect_with_node(&[(script, 0, "warnings: 1")]).await;
}

#[tokio::test]
async fn a_check_without_an_answer_delays_neither_the_job_nor_the_exit() {
    for command in ["hold jobs -- true", "wait jobs"] {
        let node = FakeNode::start_with("list", || Action::NoAnswer).await;
        // The timeout is longer than the patience of the test.
        let line = format!("--timeout 10m --endpoints {} {command}", node.address);
        let run = fencepost(&Vec::from_iter(line.split(' '))).await;
        assert_eq!((run.code, run.stderr.as_str()), (Some(0), ""), "{command}");
        assert!(node.count("list") > 0, "{command}");
    }
}
