//! A node with TLS and an access file, and commands in its directory.

use std::path::Path;

use fencepost_testing::{binary, nodes::Cluster};

use crate::{Run, finish};

/// Checks the settings of a node that has the certificate `$1.pem`.
pub(crate) const CHECK: &str = "check() { name=$1; shift; fencepost serve --check --data-dir data --peers 1=127.0.0.1:7200 \
    --tls-ca ca.pem --access-file access.toml --tls-cert $name.pem --tls-key $name-key.pem \"$@\"; }";

pub(crate) async fn run(dir: &Path, script: &str) -> Run {
    let mut shell = binary::shell("bash");
    shell.args(["-ec", &format!("{CHECK}\n{script}")]);
    shell.current_dir(dir);
    finish(&mut shell.into()).await
}

/// Runs each script, and compares its exit code and a part of its output.
pub(crate) async fn expect(dir: &Path, start: &str, cases: &[(&str, i32, &str)]) {
    for (script, code, part) in cases {
        let run = run(dir, &format!("{start}\n{script}")).await;
        let printed = run.stdout + &run.stderr;
        assert!(
            run.code == Some(*code) && printed.contains(part),
            "{script}: {:?}: {printed}",
            run.code
        );
    }
}

/// Starts a node with TLS. Also returns the commands that set the variables of its client.
pub(crate) async fn secured_node() -> (Cluster, String) {
    let mut cluster = Cluster::new(1).await;
    cluster.use_tls();
    cluster.start_and_wait().await;
    let export = format!(
        "A={}; export FENCEPOST_ENDPOINTS=$A FENCEPOST_CA=ca.pem FENCEPOST_CERT=ops.pem FENCEPOST_KEY=ops-key.pem",
        cluster.endpoints()
    );
    (cluster, export)
}
