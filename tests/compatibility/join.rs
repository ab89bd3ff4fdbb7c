//! `--join` needs `--peers` only until the node belongs to a cluster. 0fe82ac did not need it at all.

use std::path::Path;

use fencepost_testing::binary;

use crate::{
    RELEASES,
    recorded_cluster::RecordedCluster,
    shell::{Shell, listening},
};

const JOIN: &str = "serve --join --node-id 4 --data-dir data \
                    --listen 127.0.0.1:0 --peer-listen 127.0.0.1:0 --http-listen 127.0.0.1:0";

#[tokio::test]
async fn a_node_that_has_joined_votes_without_peers() {
    let archive = Path::new(RELEASES).join("0fe82ac/stopped.tar.gz");
    let cluster = RecordedCluster::unpack(&archive).await;
    let line = cluster.command_line(4);
    assert!(
        line.contains("--join") && !line.contains("--peers"),
        "{line}"
    );
    let _quorum = cluster.start(&[3, 4]);
    assert_eq!(cluster.shell.json("acquire new")["outcome"], "granted");
    cluster.shell.text(&format!("{line} --check"));
}

#[test]
fn a_node_that_was_never_added_needs_peers() {
    let shell = Shell::new(binary::path());
    let assert_refused = || {
        let mut node = shell.start(JOIN);
        node.wait_for("peers is missing");
        assert_eq!(node.end().code(), Some(10));
    };
    assert_refused();
    std::fs::create_dir(shell.path("data")).unwrap();
    assert_refused();
    let member = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let member = member.local_addr().unwrap();
    listening(&mut shell.start(&format!("{JOIN} --peers 1={member}")));
    assert_refused();
}

#[test]
fn a_damaged_directory_is_not_taken_for_a_blank_one() {
    let shell = Shell::new(binary::path());
    std::fs::create_dir(shell.path("data")).unwrap();
    std::fs::write(shell.path("data/IDENTITY"), "damaged").unwrap();
    assert_eq!(shell.start(JOIN).end().code(), Some(12));
}
