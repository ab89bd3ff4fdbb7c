//! `detach`, `resume`, `hold --resume` and `release --ticket`.

use fencepost_proto::v1::EndedHow;
use fencepost_testing::fake::{Action, FakeNode, unused_address};
use fencepost_testing::nodes::Cluster;
use tonic::Status;

use crate::fake_cluster::assert_says;
use crate::fencepost;
use crate::secured_node::expect;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ticket_moves_a_lock_to_one_other_script() {
    let mut cluster = Cluster::new(1).await;
    cluster.start_and_wait().await;
    let directory = tempfile::tempdir().unwrap();
    let start = format!(
        "export FENCEPOST_ENDPOINTS={} R=job-$$
        OLD=$(fencepost acquire $R --no-take-over --quiet)
        export OLD T=$(fencepost detach $R $OLD --keep 10m)",
        cluster.endpoints()
    );
    let used = "fencepost resume \"$T\" > out;";
    let cases = [
        (
            "bash -ec 'NEW=$(fencepost resume \"$T\" -q); test $NEW -gt $OLD; fencepost renew $R $NEW
                fencepost detach $R $NEW --keep 1m -o json; true'",
            0,
            r#""lease_ms":60000,"ticket":"{\"resource\":\"job-"#,
        ),
        (
            "echo \" $T\" | FENCEPOST_HOLDER=me fencepost hold --resume - -- sh -c 'test $FENCEPOST_TOKEN -gt $OLD'
            fencepost inspect $R -o json",
            0,
            r#""free":true"#,
        ),
        (&format!("{used} fencepost resume \"$T\""), 3, "does not mean that its work is done"),
        (&format!("{used} fencepost hold --resume \"$T\" -o json -- true"), 123, r#""reason":"used""#),
        (&format!("{used} fencepost hold --resume \"$T\" --conflict-exit-code 0 -- false"), 0, ""),
        (&format!("{used} fencepost release --ticket \"$T\" -o json"), 3, r#""how":"superseded""#),
        (
            "fencepost release --ticket \"$T\"; fencepost hold --resume \"$T\" --conflict-exit-code 0 -- true",
            123,
            "was released",
        ),
        ("fencepost resume \"${T%?}\"", 2, "not a JSON object"),
        ("fencepost release --ticket \"${T%??}x\\\"}\"", 2, "its issuer is"),
        (r#"echo "$T" | sed 's/"holder":"/&x/' | fencepost release --ticket -"#, 3, "do not match"),
        ("fencepost hold --resume \"$T\" --holder me -- true", 125, "--holder"),
        (
            "fencepost hold --resume \"$T\" -- sh -c 'fencepost detach $R $FENCEPOST_TOKEN --keep 1m'",
            2,
            "belongs to `fencepost hold`",
        ),
        (
            r#"fencepost hold $R-a $R-b -- sh -c 'fencepost detach $R-b $(echo "$FENCEPOST_SEQUENCERS" | sed "s/.*token...//; s/[^0-9].*//") --keep 1m'"#,
            2,
            "belongs to `fencepost hold`",
        ),
        ("fencepost release $R $OLD -o json", 3, r#""outcome":"ticket_kept""#),
        (
            "(trap 'fencepost release $R $OLD 2>&1 || true' EXIT); fencepost resume \"$T\"",
            0,
            "release --ticket",
        ),
    ];
    expect(directory.path(), &start, &cases).await;
}

#[tokio::test]
async fn one_release_says_how_a_ticket_has_ended() {
    let node = FakeNode::start_with("release", || Action::Ended(EndedHow::Expired)).await;
    let ticket = r#"{"resource":"jobs","holder":"me","token":"5","issuer":"test"}"#;
    let run = fencepost(&["release", "--ticket", ticket, "--endpoints", &node.address]).await;
    assert_says(&run, 3, "expired");
    assert_eq!(node.count("release"), 1);
}

#[tokio::test]
async fn an_outage_and_an_old_node_are_no_refusals() {
    let old =
        FakeNode::start_with("resume", || Action::ProxyStatus(Status::unimplemented(""))).await;
    let directory = tempfile::tempdir().unwrap();
    let start = format!(
        r#"T='{{"resource":"jobs","holder":"me","token":"5","issuer":"test"}}' OLD={} OFF='{} --timeout 200ms'"#,
        old.address,
        unused_address()
    );
    let cases = [
        (
            "fencepost resume $T --endpoints $OLD",
            1,
            "upgrade all nodes",
        ),
        (
            "fencepost resume $T --endpoints $OFF",
            4,
            "safe to try again",
        ),
        (
            "fencepost hold --resume $T --endpoints $OFF -- true",
            122,
            "safe to try again",
        ),
    ];
    expect(directory.path(), &start, &cases).await;
}
