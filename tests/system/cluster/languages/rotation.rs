//! Access tokens, certificates and CAs change while clients run. The test mostly waits, so all languages share it.

use std::{fs, path::Path, process::Command, time::Duration};

use fencepost_testing::{
    binary::fencepost,
    nodes::Cluster,
    waiting::{TIMEOUT, eventually, wait_until},
};
use serde_json::json;
use tokio::time::sleep;

use super::{
    commands::{LONG, unique},
    driver::Driver,
    language::{GO, JAVA, PYTHON, RUST, TYPESCRIPT, start_warm},
    security::{run, start_secured_node},
};

/// A client uses changed files within this time.
pub(super) const PROMISED: Duration = Duration::from_secs(20);
const TTL: Duration = Duration::from_secs(12);
pub(super) const WARNING: &str = "changed and cannot be used";

/// The callers, with their variables and files.
const CALLERS: [(&str, &[(&str, &str)]); 2] = [
    (
        "nightly",
        &[("FENCEPOST_ACCESS_TOKEN_FILE", "nightly.token")],
    ),
    (
        "billing",
        &[
            ("FENCEPOST_CERT", "billing.pem"),
            ("FENCEPOST_KEY", "billing-key.pem"),
        ],
    ),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn leases_waits_and_watches_survive_new_credentials() {
    let mut cluster = start_secured_node().await;
    let dir = &cluster.layout.dir().to_owned();
    let read = |file| fs::read_to_string(dir.join(file)).unwrap();
    let write = |file, text: &str| fs::write(dir.join(file), text).unwrap();
    write("clients-ca.pem", &read("ca.pem"));
    write("old.token", &read("nightly.token"));
    let clients = start_clients(&cluster).await;

    let hash = run(dir, "token --file new.token");
    run(dir, "cert client new.internal --out new");
    let old = read("access.toml");
    let both = old
        .replace("tokens = [", &format!("tokens = ['{hash}', "))
        .replace("certificates = [", "certificates = ['new.internal', ");
    write("access.toml", &both);
    // Half of a token, and a certificate without its key.
    write("nightly.token", &read("new.token")[..40]);
    write("billing.pem", &read("new.pem"));
    for (driver, resource) in &clients {
        driver.wait_for_warning(WARNING).await;
        driver.hold(&unique(resource), LONG).await;
    }

    write("nightly.token", &read("new.token"));
    write("billing-key.pem", &read("new-key.pem"));
    sleep(PROMISED).await;
    let old_hash = old.split('\'').find(|word| word.starts_with("sha256:"));
    let new = both.replace(&format!(", '{}'", old_hash.unwrap()), "");
    write("access.toml", &new.replace(", 'billing.internal'", ""));
    wait_until("the old token is refused", || {
        is_refused(dir, &cluster, "old.token")
    })
    .await;
    for (driver, resource) in &clients {
        // A stream would still have the old credentials.
        driver.hold(&unique(resource), LONG).await;
    }

    give_both_cas_one_name(dir);
    let cas = read("ca.pem") + &read("other/ca.pem");
    write("clients-ca.pem", &cas);
    sleep(TTL).await;
    for (driver, resource) in &clients {
        driver.release_held(resource).await;
        let held = driver.expect("waiter", "held").await;
        while driver.expect("follower", "holder").await["token"] != held["token"] {}
        assert_eq!(driver.warnings(WARNING), 1, "{resource}");
    }

    cluster.kill(1);
    let ip = cluster.layout.client_address(1).ip();
    run(&dir.join("other"), &format!("cert node {ip} --out node"));
    write("ca.pem", &cas);
    write("node.pem", &read("other/node.pem"));
    write("node-key.pem", &read("other/node-key.pem"));
    cluster.start(1);
    for (driver, resource) in &clients {
        driver.hold(&unique(resource), LONG).await;
    }
}

/// Each client holds a resource, and also waits for it and follows it.
async fn start_clients(cluster: &Cluster) -> Vec<(Driver, String)> {
    let mut clients = Vec::new();
    for language in [RUST, GO, JAVA, PYTHON, TYPESCRIPT] {
        for (caller, files) in CALLERS {
            let mut command = language.command(&cluster.endpoints());
            for (variable, file) in files.iter().chain(&[("FENCEPOST_CA", "clients-ca.pem")]) {
                command.env(variable, cluster.layout.dir().join(file));
            }
            let resource = format!("{caller}/{}", language.name);
            clients.push((start_warm(&mut command).await, resource));
        }
    }
    for (driver, resource) in &clients {
        driver.hold(resource, TTL).await;
        driver.request_as("waiter", resource, LONG, LONG);
        driver.send_with("follow", "follower", json!({"resource": resource}));
        eventually("the second hold waits", TIMEOUT, async || {
            (driver.inspect(resource).await["waiters"] == 1).then_some(())
        })
        .await;
    }
    clients
}

/// As with cert-manager, only the key of the new CA differs.
fn give_both_cas_one_name(dir: &Path) {
    let script = r#"name=$(openssl x509 -in ca.pem -noout -subject -nameopt compat)
        openssl req -x509 -key other/ca-key.pem -subj "${name#subject=}" -out other/ca.pem"#;
    let output = Command::new("sh")
        .args(["-ec", script])
        .current_dir(dir)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn is_refused(dir: &Path, cluster: &Cluster, token: &str) -> bool {
    let mut whoami = fencepost(&["whoami", "--ca", "ca.pem", "--access-token-file", token]);
    whoami.env("FENCEPOST_ENDPOINTS", cluster.endpoints());
    whoami.current_dir(dir).output().unwrap().status.code() == Some(3)
}
