//! A command that runs for long names the changed files that it cannot use, and a refused one gives fitting advice.

use fencepost_testing::{
    binary::fencepost,
    running::{PATIENCE, Running},
};
use tokio::net::TcpListener;

use crate::secured_node::{expect, secured_node};

/// Waits for two reads of the files, which takes 10 s.
#[tokio::test]
async fn an_unusable_token_and_an_unusable_ca_are_reported() {
    let directory = tempfile::tempdir().unwrap();
    let dir = directory.path();
    expect(dir, "", &[("fencepost cert ca; echo one > token", 0, "")]).await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = silent.local_addr().unwrap().to_string();
    let mut list = fencepost(&["list", "--timeout", "1m", "--endpoints", &endpoint]);
    list.args(["--ca", "ca.pem", "--access-token-file", "token"]);
    let mut list = Running::start(list.current_dir(dir));
    let accepted = tokio::time::timeout(PATIENCE, silent.accept()).await;
    let _connection = accepted.expect("the command has read its files");
    expect(dir, "", &[("echo | tee token ca.pem", 0, "")]).await;
    let warnings = [(); 2].map(|()| list.wait_for("cannot be used")).concat();
    assert!(warnings.contains("the old token stays"), "{warnings}");
    assert!(warnings.contains("the TLS files"), "{warnings}");
}

#[tokio::test]
async fn only_a_caller_without_credentials_is_asked_for_them() {
    let (cluster, export) = secured_node().await;
    let start = format!("{export}; unset FENCEPOST_CERT FENCEPOST_KEY");
    let check = "Check that your credentials are for this cluster";
    let cases = [
        ("fencepost whoami", 3, "Identify yourself with"),
        (
            "fencepost token --file t; fencepost whoami --access-token-file t",
            3,
            check,
        ),
        (
            "fencepost cert client new.test --out new; fencepost whoami --cert new.pem --key new-key.pem",
            3,
            check,
        ),
    ];
    expect(cluster.layout.dir(), &start, &cases).await;
}
