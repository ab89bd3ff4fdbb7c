//! Input as people and their tools write it works, or the message names the mistake.

use std::path::Path;

use fencepost_testing::{
    binary,
    fake::{Action, FakeNode},
    nodes::Cluster,
    scratch,
};

use crate::{Run, finish};

/// Checks the settings of a node that has the certificate `$1.pem`.
const CHECK: &str = "check() { name=$1; shift; fencepost serve --check --data-dir data --peers 1=127.0.0.1:7200 \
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
    cluster.start_all();
    cluster.wait_until_ready().await;
    let export = format!(
        "A={}; export FENCEPOST_ENDPOINTS=$A FENCEPOST_CA=ca.pem FENCEPOST_CERT=ops.pem FENCEPOST_KEY=ops-key.pem",
        cluster.endpoints()
    );
    (cluster, export)
}

#[tokio::test]
async fn spare_commas_and_empty_variables_are_ignored() {
    let (node, dir) = (
        FakeNode::start(|_, _| Action::Answer).await,
        scratch::in_memory(),
    );
    let start = format!(
        "A={}; export FENCEPOST_{{ENDPOINTS,TIMEOUT,CLUSTER_ID,CA,CERT,KEY,ACCESS_TOKEN_FILE,HOLDER}}=",
        node.address
    );
    let cases = [
        (
            "fencepost acquire a --no-take-over --endpoints \", $A,, \"",
            0,
            "Granted",
        ),
        (
            "FENCEPOST_ENDPOINTS=$A, fencepost hold a -- echo ran",
            0,
            "ran",
        ),
        ("fencepost inspect a --endpoints ,", 2, "no endpoint"),
        // The node has no TLS, and would answer.
        (
            "fencepost inspect a --endpoints $A,HTTPS://$A",
            2,
            "set a CA file",
        ),
        (
            "fencepost serve --check --data-dir d --peers '1=127.0.0.1:7200, ' --log-level 'info, h2=warn,'",
            0,
            "peers",
        ),
        (
            "fencepost serve --check --data-dir d --log-level ' '",
            10,
            "must be error, warn",
        ),
        (
            "fencepost serve --check --data-dir d --join --node-id 4 --peers ,",
            10,
            "must name a node",
        ),
    ];
    expect(dir.path(), &start, &cases).await;
}

#[tokio::test]
async fn https_and_byte_order_marks_work_with_tls() {
    let (cluster, export) = secured_node().await;
    let start =
        format!("{export}; mark() {{ for file; do printf '\\xef\\xbb\\xbf'; cat $file; done; }}");
    let cases = [
        ("fencepost whoami --endpoints https://$A/", 0, "ops"),
        ("fencepost cert show https://$A", 0, "of a node"),
        (
            "fencepost whoami --cert <(mark ops.pem) --key <(mark ops-key.pem)",
            0,
            "ops",
        ),
        (
            "fencepost cert ca --dir other; fencepost whoami --ca <(mark other/ca.pem ca.pem)",
            0,
            "ops",
        ),
        (
            "mark node.pem >m.pem; mark node-key.pem >m-key.pem; check m; fencepost cert show m.pem",
            0,
            "fits",
        ),
        // The token reaches the node, which does not know it.
        (
            "fencepost token --file t; fencepost whoami --access-token-file <(mark t)",
            3,
            "does not contain the access",
        ),
        (
            "fencepost whoami --ca <(printf '\\xff\\xfe-\\0')",
            2,
            "UTF-16",
        ),
        (
            "fencepost guard report --from <(printf '\\xff\\xfea\\0')",
            2,
            "UTF-16",
        ),
        (
            "fencepost guard report --from <(mark <(echo))",
            2,
            "there is no token",
        ),
        (
            "cat ca.pem ops.pem >r.pem; fencepost whoami --cert r.pem",
            2,
            "move certificate 2 to the top",
        ),
        ("fencepost cert show r.pem", 3, "wrong order"),
        (
            "check node --advertise other.test:7100",
            0,
            "certificate lacks other.test",
        ),
    ];
    expect(cluster.layout.dir(), &start, &cases).await;
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn unusable_certificates_and_keys_are_explained() {
    let (cluster, export) = secured_node().await;
    let start = format!(
        "{export}; sign() {{ openssl req -new -key $1-key.pem -subj /CN=ops.test | \
         openssl x509 -req -CA ${{3:-ca}}.pem -CAkey ${{3:-ca}}-key.pem -out $1.pem -extfile <(echo $2); }}"
    );
    let cases = [
        ("openssl pkcs8 -topk8 -in ops-key.pem -passout pass:test -out k; fencepost whoami --key k", 2, "k: the key is encrypted"),
        ("openssl ec -in ops-key.pem -aes256 -passout pass:test -out k; fencepost whoami --key k", 2, "is encrypted"),
        ("fencepost cert show ops.pem --key k", 2, "is encrypted"),
        ("openssl ecparam -genkey -name secp521r1 -out p-key.pem; sign p subjectAltName=DNS:ops.test; check p", 10, "curve P-521"),
        ("openssl req -x509 -key p-key.pem -subj /CN=big -out p.pem; cat p.pem >>ca.pem; cp ops-key.pem s-key.pem
          sign s subjectAltName=DNS:ops.test p; check s", 10, "its CA signs with an unsupported"),
        ("cp ops-key.pem cn-key.pem; sign cn keyUsage=digitalSignature; fencepost whoami --cert cn.pem", 3, "common name is ignored"),
        ("check cn", 10, "common name is ignored"),
        ("openssl req -new -x509 -config /dev/null -key ops-key.pem -subj /CN=ops.test $V1 -out v1.pem
          fencepost whoami --cert v1.pem", 2, "version 1"),
    ];
    // Since version 3.2, OpenSSL needs an option for version 1.
    let start = format!("{start}; V1=$(openssl req -help 2>&1 | grep -o -m1 -e -x509v1 || true)");
    expect(cluster.layout.dir(), &start, &cases).await;
}

#[tokio::test]
async fn nodes_log_a_missing_address_and_a_member_without_tls() {
    let mut cluster = Cluster::new(3).await;
    let plain = cluster.initial_member_args(3);
    cluster.use_tls();
    cluster.start_all();
    cluster.wait_until_ready().await;
    cluster.kill(3);
    cluster.start_with(3, &plain);
    cluster
        .wait_for_warning(3, "got a connection with TLS")
        .await;
    let leader = cluster.wait_for_successor(1, 3).await;
    cluster
        .wait_for_warning(leader, "does not use TLS: set tls-cert")
        .await;

    cluster.kill(1);
    cluster.set_flag("advertise", "localhost:1");
    cluster.start(1);
    cluster
        .wait_for_warning(1, "certificate lacks localhost")
        .await;
}

#[tokio::test]
async fn a_mistake_in_the_configuration_file_causes_no_false_errors() {
    let dir = scratch::in_memory();
    let peers = "[peers]\n1 = '127.0.0.1:7200'\n";
    for (text, part) in [
        (format!("data_dir = 'd\n{peers}"), "not valid TOML"),
        (
            format!("{peers}data_dir = 'd'"),
            "`data_dir` is below [peers]",
        ),
        (
            format!("data_dir = 'd'\n{peers}insecure = true"),
            "`insecure` is below [peers]",
        ),
        (
            format!("data_dir = ['d']\n{peers}"),
            "`data_dir` must be a string",
        ),
    ] {
        std::fs::write(dir.path().join("node.toml"), format!("\u{feff}{text}")).unwrap();
        let run = run(dir.path(), "fencepost serve --check --config node.toml").await;
        assert_eq!(run.code, Some(10));
        assert!(
            run.stderr.contains(part) && !run.stderr.contains("missing"),
            "{text}: {}",
            run.stderr
        );
    }
}
