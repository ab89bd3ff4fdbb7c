//! Shared locks with access control.

use fencepost_testing::nodes::Cluster;

use crate::secured_node::{expect, run, secured_node};

const ADD_TEAM: &str = r#"fencepost cert client team.test --out team
    printf '\n[team]\ncertificates = ["team.test"]\nread = ["catalog/"]\n' >>access.toml
    echo 'hold = ["alone", "blind/shared/", "both", "both/", "catalog/shared/"]' >>access.toml"#;

const AS_TEAM: &str = "FENCEPOST_CERT=team.pem FENCEPOST_KEY=team-key.pem";

async fn node_with_team() -> (Cluster, String) {
    let (mut cluster, export) = secured_node().await;
    cluster.kill(1);
    run(cluster.layout.dir(), ADD_TEAM).await;
    cluster.start(1);
    cluster.wait_until_ready().await;
    (cluster, export)
}

#[tokio::test]
async fn wait_and_inspect_notice_parts_that_the_caller_may_not_read() {
    let (cluster, export) = node_with_team().await;
    for part in ["exclusive", "shared/255", "slots/63", "slots/queue"] {
        let script = format!(
            r#"token=$(fencepost acquire alone/{part} --holder ann --take-over --ttl 10m --quiet)
            team() {{ {AS_TEAM} fencepost "$@"; }}
            team wait alone >waited & waiter=$!
            team wait alone --within 2s &>seen && exit 1 || test $? = 3
            team inspect alone -o json | tee -a seen | grep '"free":false'
            team inspect alone | tee -a seen | grep -F 'To see its holders, you need `read = ["alone/"]`'
            grep -w -e ann -e $token seen && exit 1
            test ! -s waited
            fencepost release alone/{part} $token --holder ann
            wait $waiter
            cat waited"#
        );
        let case = (script.as_str(), 0, "alone is free.");
        expect(cluster.layout.dir(), &export, &[case]).await;
    }
    assert!(!cluster.read_log(1).contains("may not read"));
}

#[tokio::test]
async fn a_hold_names_the_missing_right_and_other_commands_avoid_denied_reads() {
    let (cluster, export) = node_with_team().await;
    let start = format!("{export} {AS_TEAM}");
    let cases = [
        (
            "fencepost wait alone; fencepost inspect alone; fencepost inspect alone -o json",
            0,
            r#""free":true"#,
        ),
        (
            r#"test "$(fencepost inspect alone; fencepost wait alone)" = "$(printf 'alone is free.\nalone is free.')""#,
            0,
            "",
        ),
        (
            r#"test "$(fencepost inspect both)" = 'both is free.'"#,
            0,
            "",
        ),
        (
            "fencepost acquire both/shared/0 --ttl 10m; fencepost wait both --within 3s",
            3,
            "was not free",
        ),
        (
            "fencepost inspect catalog",
            0,
            "If it is a shared lock, it is not in use.",
        ),
        (
            "fencepost hold catalog --shared -- fencepost inspect catalog",
            0,
            "working  shared/",
        ),
        (
            "fencepost hold blind --shared --ttl 10m -- true",
            123,
            r#"read = ["blind/"]"#,
        ),
        (
            "fencepost hold other --shared -- true",
            123,
            r#"needs `hold = ["other/"]`"#,
        ),
        ("fencepost list blind/shared/ -o json", 0, r#""grants":[]"#),
    ];
    expect(cluster.layout.dir(), &start, &cases).await;
    cluster.wait_for_warning(1, "may not read `blind/").await;
    assert!(!cluster.read_log(1).contains("alone/"));
}
