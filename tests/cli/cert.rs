//! `fencepost cert` creates certificates that fit together, and finds out what is wrong with others.

use std::{fs, os::unix::fs::PermissionsExt as _};

use fencepost_testing::scratch;
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, Issuer, KeyPair};

use crate::cert_commands::{cert, create, expect};

#[tokio::test]
async fn new_certificates_are_accepted() {
    let directory = scratch::in_memory();
    let path = directory.path();
    create(path, &["ca"]).await;
    create(
        path,
        &["node", "10.0.0.1", "lock-1.example.org", "--out", "node-1"],
    )
    .await;
    create(path, &["client", "spiffe://example.org/billing"]).await;
    expect(
        path,
        &["ca.pem"],
        0,
        &["a certificate authority", "usable", "fits ca-key.pem"],
    )
    .await;
    let node = [
        "certificate of a node",
        "node.fencepost.internal, 10.0.0.1, lock-1.example.org",
        "yes, at 10.0.0.1, lock-1.example.org",
        "yes, as node.fencepost.internal",
        "fits node-1-key.pem",
        "364 more days",
    ];
    expect(path, &["node-1.pem"], 0, &node).await;
    let caller = ["certificate of a caller", "accepted    as a caller"];
    expect(path, &["billing.pem"], 0, &caller).await;
    for (name, mode) in [("ca", 0o600), ("node-1", 0o600), ("billing", 0o600)] {
        let key = fs::metadata(path.join(format!("{name}-key.pem"))).unwrap();
        assert_eq!(key.permissions().mode() & 0o777, mode, "{name}");
    }
}

#[tokio::test]
async fn files_are_replaced_only_with_force() {
    let directory = scratch::in_memory();
    let path = directory.path();
    let missing = cert(path, &["client", "billing"]).await;
    assert_eq!(missing.code, Some(2), "{}", missing.stderr);
    missing.assert_reports("fencepost cert ca");
    create(path, &["ca"]).await;
    create(path, &["client", "billing"]).await;
    let read = |name: &str| fs::read_to_string(path.join(name)).unwrap();
    let before = (
        read("billing.pem"),
        read("billing-key.pem"),
        read("ca-key.pem"),
    );
    for args in [&["client", "billing"][..], &["ca"]] {
        let run = cert(path, args).await;
        assert_eq!(run.code, Some(2), "{}", run.stderr);
        run.assert_reports("--force");
    }
    let after = (
        read("billing.pem"),
        read("billing-key.pem"),
        read("ca-key.pem"),
    );
    assert_eq!(before, after);
    create(path, &["client", "billing", "--force"]).await;
    assert_ne!(before.1, read("billing-key.pem"));
    expect(path, &["billing.pem"], 0, &["fits billing-key.pem"]).await;
}

/// While a CA is replaced, `ca.pem` has both, and new certificates are signed by the one that has a key.
#[tokio::test]
async fn a_file_may_have_several_authorities() {
    let directory = scratch::in_memory();
    let path = directory.path();
    for name in ["old", "new"] {
        create(path, &["ca", "--dir", name]).await;
        create(path, &["client", "billing", "--dir", name]).await;
    }
    let pem = |name: &str| fs::read_to_string(path.join(name)).unwrap();
    fs::write(
        path.join("both.pem"),
        pem("old/ca.pem") + &pem("new/ca.pem"),
    )
    .unwrap();
    for name in ["old/billing.pem", "new/billing.pem"] {
        expect(path, &[name, "--ca", "both.pem"], 0, &[]).await;
    }
    expect(
        path,
        &["old/billing.pem", "--ca", "new/ca.pem"],
        3,
        &["NO: "],
    )
    .await;
    fs::copy(path.join("both.pem"), path.join("new/ca.pem")).unwrap();
    create(path, &["client", "billing", "--dir", "new", "--force"]).await;
    expect(path, &["both.pem"], 0, &["certificate 2"]).await;
    expect(path, &["old/billing.pem", "--ca", "old/ca.pem"], 0, &[]).await;
}

#[tokio::test]
async fn mistakes_are_named() {
    let directory = scratch::in_memory();
    let path = directory.path();
    create(path, &["ca"]).await;
    create(path, &["node", "10.0.0.1", "--out", "node-1"]).await;
    create(path, &["client", "ops.internal"]).await;
    let other_key = ["node-1.pem", "--key", "ops.internal-key.pem"];
    expect(path, &other_key, 3, &["belongs to another certificate"]).await;
    let other_cluster = ["node-1.pem", "--peer-name", "node.other"];
    expect(path, &other_cluster, 3, &["it lacks the name node.other"]).await;

    // Certificates of the same CA that another tool has made.
    let key = KeyPair::from_pem(&fs::read_to_string(path.join("ca-key.pem")).unwrap()).unwrap();
    let ca = fs::read_to_string(path.join("ca.pem")).unwrap();
    let ca = Issuer::from_ca_cert_pem(&ca, key).unwrap();
    let write = |change: &dyn Fn(&mut CertificateParams)| {
        let names = ["node.fencepost.internal".to_owned(), "10.0.0.1".to_owned()];
        let mut params = CertificateParams::new(names).unwrap();
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &ca).unwrap();
        fs::write(path.join("other.pem"), certificate.pem()).unwrap();
    };
    write(&|params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]);
    let no_client = ["yes, at 10.0.0.1", "NO: its extended key usage"];
    expect(path, &["other.pem"], 3, &no_client).await;
    // Nodes accept each other's expired certificates.
    write(&|params| params.not_after = rcgen::date_time_ymd(2020, 1, 31));
    let expired = ["expired on 2020-01-31", "by clients  NO"];
    expect(path, &["other.pem"], 3, &expired).await;
    write(&|params| params.subject_alt_names.clear());
    expect(path, &["other.pem"], 3, &["no subject alternative names"]).await;
    // A workload's certificate is also for servers, but only an address makes it look like a node's.
    let id = rcgen::SanType::URI("spiffe://example.org/billing".try_into().unwrap());
    write(&|params| params.subject_alt_names = vec![id.clone()]);
    expect(path, &["other.pem"], 0, &["accepted    as a caller"]).await;
    write(&|params| params.subject_alt_names[0] = id.clone());
    expect(
        path,
        &["other.pem"],
        3,
        &["never give that name to a caller"],
    )
    .await;

    for (args, why) in [
        (["show", "ca-key.pem"], "contains no certificate"),
        (["show", "missing.pem"], "cannot be read"),
        (["show", "127.0.0.1:1"], "refused"),
        (["client", "*.internal"], "wildcards"),
        (
            ["client", "node.fencepost.internal"],
            "a node of the cluster",
        ),
    ] {
        let run = cert(path, &args).await;
        assert_eq!(run.code, Some(2), "{args:?}: {}", run.stderr);
        assert!(run.stderr.contains(why), "{args:?}: {}", run.stderr);
    }
}
