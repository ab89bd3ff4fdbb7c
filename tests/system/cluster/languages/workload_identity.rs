//! Callers with the certificates of a workload identity system: a SPIFFE ID, an empty subject, a short lifetime,
//! another CA than the node's, and the key in the same file. The test mostly waits, so all languages share it.
//!
//! A real workload keeps its ID. Here each certificate has another, so that the access file can refuse the previous
//! one. Its expiry would prove less, because a node leaves open connections some time to finish.

use std::{fs, path::Path, process::Command, time::Duration};

use fencepost_testing::{
    binary::fencepost, markdown::blocks_in, nodes::Cluster, waiting::wait_until,
};
use tokio::time::sleep;

use super::{
    commands::{LONG, NO_WAIT, token, unique},
    driver::Driver,
    language::{ALL, start_warm},
    rotation::{PROMISED, WARNING},
    security::secured_node,
};

const PAGE: &str = include_str!("../../../../docs/reference/certificates.md");
const ISSUE_SCRIPT: &str = include_str!("workload_identity.sh");

/// The ID in the access rule of the page.
const ID: &str = "spiffe://example.org/ns/shop/sa/billing";
const LIFETIME_S: &str = "3600";

/// Shorter than a rotation, so that the lock needs renewals during each.
const TTL: Duration = Duration::from_secs(15);

/// The signer of each new certificate, and the order of the parts in its file.
const ROTATIONS: [[&str; 3]; 4] = [
    ["root", "chain", "key"],
    ["intermediate", "chain", "key"],
    ["root", "key", "chain"],
    ["intermediate", "key", "chain"],
];

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn locks_stay_held_while_spiffe_certificates_rotate() {
    let cluster = start_node().await;
    let dir = cluster.layout.dir();
    let mut clients = Vec::new();
    for language in ALL {
        let mut command = language.command(&cluster.endpoints());
        use_certificate(&mut command, dir, "svid.pem");
        let driver = start_warm(&mut command).await;
        let resource = unique(&format!("invoices/{}", language.name));
        let held = driver.hold(&resource, TTL).await;
        clients.push((driver, resource, token(&held)));
    }

    let mut id = ID.to_owned();
    for (number, layout) in ROTATIONS.into_iter().enumerate() {
        let next = format!("{ID}-{number}");
        allow(dir, &[id.as_str(), next.as_str()]);
        fs::copy(dir.join("svid.pem"), dir.join("previous.pem")).unwrap();
        issue(dir, &next, layout);
        sleep(PROMISED).await;
        id = next;
        allow(dir, &[id.as_str()]);
        wait_for_refusal(&cluster, "previous.pem").await;
        for (driver, resource, first_token) in &clients {
            driver.hold(&unique(resource), LONG).await;
            expect_refusal(driver, &unique("orders"), "`billing` may not hold").await;
            let state = driver.inspect(resource).await;
            assert_eq!(token(&state), *first_token, "{resource}");
        }
    }

    // Only renewals with the last certificate can keep the locks for this long.
    sleep(TTL).await;
    for (driver, resource, _) in &clients {
        driver.release_held(resource).await;
        assert_eq!(driver.warnings(WARNING), 0, "{resource}");
    }

    // The CA alone gives no access, and neither does a prefix of the ID.
    allow(dir, &[ID]);
    wait_for_refusal(&cluster, "svid.pem").await;
    for (driver, resource, _) in &clients {
        expect_refusal(driver, &unique(resource), &id).await;
    }
}

/// The node trusts both CAs. Its clients trust only the one that has signed its certificate.
async fn start_node() -> Cluster {
    let mut cluster = secured_node().await;
    let dir = cluster.layout.dir().to_owned();
    issue(&dir, ID, ["intermediate", "key", "chain"]);
    allow(&dir, &[ID]);
    let read = |file: &str| fs::read_to_string(dir.join(file)).unwrap();
    fs::write(dir.join("clients-ca.pem"), read("ca.pem")).unwrap();
    let both = read("ca.pem") + &read("trust-domain.pem");
    fs::write(dir.join("ca.pem"), both).unwrap();
    cluster.start_all();
    cluster
}

/// Replaces `svid.pem`.
fn issue(dir: &Path, id: &str, layout: [&str; 3]) {
    let output = Command::new("bash")
        .args(["-c", ISSUE_SCRIPT, "issue", id, LIFETIME_S])
        .args(layout)
        .current_dir(dir)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// Writes the documented access rule, and replaces its ID with `ids`.
fn allow(dir: &Path, ids: &[&str]) {
    let rule = blocks_in(PAGE, "toml workload.toml")[0]
        .replace(ID, &ids.join("\", \""))
        .replace("hold = [", "hold = [\"warm-up/\", ");
    fs::write(dir.join("access.new"), rule).unwrap();
    fs::rename(dir.join("access.new"), dir.join("access.toml")).unwrap();
}

fn use_certificate(command: &mut Command, dir: &Path, file: &str) {
    command
        .env("FENCEPOST_CA", dir.join("clients-ca.pem"))
        .env("FENCEPOST_CERT", dir.join(file))
        .env("FENCEPOST_KEY", dir.join(file));
}

/// Waits until the node has loaded an access file without the ID of this certificate.
async fn wait_for_refusal(cluster: &Cluster, file: &str) {
    let mut whoami = fencepost(&["whoami"]);
    whoami.env("FENCEPOST_ENDPOINTS", cluster.endpoints());
    use_certificate(&mut whoami, cluster.layout.dir(), file);
    wait_until(&format!("the node refuses {file}"), || {
        let output = whoami.output().unwrap();
        String::from_utf8_lossy(&output.stderr).contains("does not contain any name")
    })
    .await;
}

/// Requires that a hold fails, with an error that contains `text`.
async fn expect_refusal(driver: &Driver, resource: &str, text: &str) {
    driver.request(resource, LONG, NO_WAIT);
    let error = driver.expect_failure(resource, false).await;
    assert_eq!(error["effect"], false, "{error}");
    assert!(error.to_string().contains(text), "{error}");
}
