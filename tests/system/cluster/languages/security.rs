//! TLS, client certificates and access tokens.

use std::{fs, path::Path};

use fencepost_testing::{
    binary::fencepost,
    nodes::Cluster,
    waiting::{TIMEOUT, eventually},
};
use tonic::Code;

use super::{
    commands::{KEEP, LONG, NO_WAIT, queue_lock},
    driver::Driver,
    language::{Language, reserve_core, start_warm},
    owners::an_owner_recovers_its_lock,
    settings::{add_latin1_comment, use_unusual_settings},
    shared::{a_denied_hold_names_the_prefix, a_worker_needs_the_right_to_read},
};

pub(super) async fn tls_and_access(language: Language) {
    let cluster = start_secured_node().await;
    let command = |files: &[(&str, &str)]| {
        let mut command = language.command(&cluster.endpoints());
        for (variable, file) in files {
            command.env(variable, cluster.layout.dir().join(file));
        }
        command
    };
    let ca = ("FENCEPOST_CA", "ca.pem");
    let token = ("FENCEPOST_ACCESS_TOKEN_FILE", "nightly.token");
    let certificate = [
        ca,
        ("FENCEPOST_CERT", "billing.pem"),
        ("FENCEPOST_KEY", "billing-key.pem"),
    ];
    for (_, file) in &certificate[1..] {
        add_latin1_comment(&cluster.layout.dir().join(file));
    }
    let billing = start_warm(&mut command(&certificate)).await;
    acts_as(&billing, "billing").await;

    // This client must not trust the node. It may retry until its timeout, so the next one runs in the meantime.
    let mut other_ca = command(&[("FENCEPOST_CA", "other/ca.pem"), token]);
    let core = reserve_core().await;
    let distrustful = Driver::start(other_ca.env("FENCEPOST_TIMEOUT", "3s")).await;
    drop(core);
    distrustful.request("nightly/untrusted", LONG, NO_WAIT);
    let mut with_token = command(&[]);
    use_unusual_settings(&mut with_token, cluster.layout.dir());
    let nightly = start_warm(&mut with_token).await;
    acts_as(&nightly, "nightly").await;
    only_its_caller_uses_a_ticket(&billing, &nightly).await;
    a_worker_needs_the_right_to_read(&nightly, &billing, "billing/catalog").await;
    a_denied_hold_names_the_prefix(&nightly, "billing/archive").await;
    let error = distrustful
        .expect_error("nightly/untrusted", "failed")
        .await;
    assert_eq!(error["effect"], false, "{error}");
    let secret = fs::read_to_string(cluster.layout.dir().join(token.1)).unwrap();
    assert!(!error.to_string().contains(secret.trim()), "{error}");
}

/// The node prefixes holder names with the caller. Renewals and releases must work nevertheless.
async fn acts_as(driver: &Driver, caller: &str) {
    let resource = format!("{caller}/1");
    driver.hold(&resource, LONG).await;
    driver.request_as("second", &resource, LONG, LONG);
    let state = eventually("the second hold waits", TIMEOUT, async || {
        Some(driver.inspect(&resource).await).filter(|state| state["waiters"] == 1)
    })
    .await;
    let holder = state["holder"].as_str().unwrap();
    assert!(holder.starts_with(&format!("{caller}/")), "{state}");
    driver.release_held(&resource).await;
    driver.expect("second", "held").await;
    driver.release_held("second").await;

    an_owner_recovers_its_lock(driver, driver, &resource).await;
    a_slot_is_handed_over(driver, &resource).await;

    // No retry can help, so even an election ends.
    driver.request("forbidden", LONG, NO_WAIT);
    driver.elect_as("candidate", "forbidden");
    for id in ["forbidden", "candidate"] {
        let error = driver.expect_failure(id, false).await;
        assert_eq!(error["code"], Code::PermissionDenied as i32, "{error}");
        assert_eq!(error["effect"], false, "{error}");
    }
}

/// The caller has no other permission than `hold`.
async fn a_slot_is_handed_over(driver: &Driver, name: &str) {
    let holder = driver.request_slot(name, 1, LONG, NO_WAIT);
    driver.expect(&holder, "held").await;
    let waiter = driver.request_slot(name, 1, LONG, LONG);
    eventually("the waiter is the first", TIMEOUT, async || {
        let queue = driver.inspect(&queue_lock(name)).await;
        queue["holder"].is_string().then_some(())
    })
    .await;
    driver.release_held(&holder).await;
    driver.expect(&waiter, "held").await;
}

/// Both callers may hold the resource.
async fn only_its_caller_uses_a_ticket(owner: &Driver, other: &Driver) {
    let ticket = owner.new_ticket("warm-up/ticket").await;
    let id = other.request_resume(&ticket, LONG);
    let error = other.expect_failure(&id, false).await;
    assert_eq!(error["code"], Code::PermissionDenied as i32, "{error}");
    assert_eq!(error["effect"], false, "{error}");
    assert!(error.to_string().contains("the same caller"), "{error}");
    let event = other.next(&other.request_ticket_release(&ticket)).await;
    assert_ne!(event["ok"], true, "{event}");
    assert_eq!(other.renew_ticket(&ticket).await.unwrap_err(), "unknown");
    owner.renew_ticket(&ticket).await.unwrap();

    let (id, _) = owner.resume(&ticket).await;
    let ticket = owner.detach(&id, KEEP).await;
    assert!(owner.release_ticket(&ticket).await);
}

pub(super) async fn start_secured_node() -> Cluster {
    let mut cluster = secured_node().await;
    cluster.start_all();
    cluster
}

/// Prepares the files and settings of a node, and does not start it.
pub(super) async fn secured_node() -> Cluster {
    let mut cluster = Cluster::new(1).await;
    let dir = cluster.layout.dir().to_owned();
    let ip = cluster.layout.client_address(1).ip();
    run(&dir, "cert ca");
    run(&dir, "cert ca --dir other");
    run(&dir, &format!("cert node {ip} --out node"));
    run(&dir, "cert client billing.internal --out billing");
    let hash = run(&dir, "token --file nightly.token");
    let access = format!(
        "billing = {{ certificates = ['billing.internal'], hold = ['billing/', 'warm-up/'] }}\n\
         nightly = {{ tokens = ['{hash}'], hold = ['nightly/', 'warm-up/', 'billing/catalog/shared/'] }}\n"
    );
    fs::write(dir.join("access.toml"), access).unwrap();
    for (flag, file) in [
        ("tls-ca", "ca.pem"),
        ("tls-cert", "node.pem"),
        ("tls-key", "node-key.pem"),
        ("access-file", "access.toml"),
    ] {
        cluster.set_flag(flag, dir.join(file).to_str().unwrap());
    }
    cluster
}

pub(super) fn run(dir: &Path, arguments: &str) -> String {
    let arguments: Vec<_> = arguments.split(' ').collect();
    let output = fencepost(&arguments).current_dir(dir).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}
