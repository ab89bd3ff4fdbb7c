//! `fencepost cert` and the log of a node name the certificate of a chain that ends first.

use std::{collections::BTreeMap, fs, path::Path};

use fencepost_testing::{nodes::Cluster, scratch, waiting::wait_until};
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair,
};
use time::{Duration, OffsetDateTime};

use crate::{
    cert_commands::{cert, create, expect},
    finish,
};

/// The label of each certificate, its key, the key of its issuer, and its first and last day, counted from today. A key is
/// also the name, but `A'` is another key with the name `A`.
const CERTIFICATES: [(&str, &str, &str, i64, i64); 19] = [
    ("A", "A", "A", -9, 900),
    ("A-soon", "A", "A", -9, 10),
    ("A-ended", "A", "A", -9, -1),
    ("A-from-5", "A", "A", 5, 900),
    ("A-from-20", "A", "A", 20, 900),
    ("A-by-B", "A", "B", -9, 700),
    ("A-by-B-ended", "A", "B", -9, -1),
    ("twin", "A'", "A'", -9, 900),
    ("twin-ended", "A'", "A'", -9, -1),
    ("B", "B", "B", -9, 800),
    ("B-ended", "B", "B", -9, -1),
    ("I", "I", "A", -9, 600),
    ("I-soon", "I", "A", -9, 10),
    ("I-ended", "I", "A", -9, -1),
    ("node", "node", "A", -9, 365),
    ("node-soon", "node", "A", -9, 5),
    ("node-pinned", "node", "A", -9, 365),
    ("node-by-I", "node", "I", -9, 365),
    ("caller", "caller", "A", -9, 365),
];

const VALID: &str = "364 more days\n";
const A_ENDED: &str = r#"NO: its CA "A" (ca.pem) has expired"#;

/// What a node sends, what its clients trust, and what `cert show` says. With `NO`, OpenSSL refuses the node.
const CHAINS: [(&str, &str, &str); 25] = [
    ("node", "A-ended", A_ENDED),
    ("node", "A-soon", r#"9 more days: then its CA "A" (ca.pem)"#),
    ("node", "A-soon", "warning     its CA expires soon"),
    ("node-soon", "A-soon", "warning     it expires soon"),
    ("node", "B-ended A", VALID),
    // A renewed CA takes over, unless there is a gap.
    ("node", "A-ended A", VALID),
    ("node", "A A-ended", VALID),
    ("node", "A-soon A", VALID),
    ("node", "A-from-5 A-soon", VALID),
    (
        "node",
        "A-from-20 A-soon",
        "(ca.pem, certificate 2) expires",
    ),
    (
        "node",
        "A-from-5",
        r#"NO: its CA "A" (ca.pem) becomes valid"#,
    ),
    // It names the serial number of `A-ended`.
    (
        "node-pinned",
        "A A-ended",
        r#"NO: its CA "A" (ca.pem, certificate 2)"#,
    ),
    ("node", "twin-ended A", VALID),
    (
        "node",
        "twin A-ended",
        r#"NO: its CA "A" (ca.pem, certificate 2)"#,
    ),
    // A root that the node sends does not count.
    ("node A-ended", "A", VALID),
    ("node A", "A-ended", A_ENDED),
    ("node A-by-B", "B-ended A", VALID),
    ("node A-by-B", "B-ended", r#"NO: its CA "B" (ca.pem)"#),
    (
        "node A-by-B",
        "B A-ended",
        r#"NO: its CA "A" (ca.pem, certificate 2)"#,
    ),
    ("node", "A-soon A-by-B B-ended", "9 more days: then"),
    ("node A-by-B-ended", "A B", VALID),
    (
        "node-by-I I-soon",
        "A",
        r#""I" (node.pem, certificate 2) expires"#,
    ),
    ("node-by-I I-ended I", "A", VALID),
    (
        "node-by-I I-ended",
        "A",
        r#"NO: its CA "I" (node.pem, certificate 2)"#,
    ),
    (
        "node-by-I",
        "I A-ended",
        r#"NO: its CA "A" (ca.pem, certificate 2)"#,
    ),
];

struct Certificates {
    keys: BTreeMap<&'static str, KeyPair>,
    pems: BTreeMap<&'static str, String>,
}

impl Certificates {
    fn new() -> Self {
        let keys = CERTIFICATES.map(|(_, key, ..)| (key, KeyPair::generate().unwrap()));
        let keys = BTreeMap::from(keys);
        let day = |days| OffsetDateTime::now_utc() + Duration::days(days);
        let pems = CERTIFICATES.map(|(label, key, issuer, first, last)| {
            let mut params = parameters(key);
            (params.not_before, params.not_after) = (day(first), day(last));
            if label == "A-ended" {
                params.serial_number = Some(vec![2].into());
            } else if label == "node-pinned" {
                let serial_2 = vec![0x30, 3, 0x82, 1, 2];
                let identifier = CustomExtension::from_oid_content(&[2, 5, 29, 35], serial_2);
                params.custom_extensions.push(identifier);
                params.use_authority_key_identifier_extension = false;
            }
            let issuer = Issuer::new(parameters(issuer), &keys[issuer]);
            (label, params.signed_by(&keys[key], &issuer).unwrap().pem())
        });
        let pems = BTreeMap::from(pems);
        Self { keys, pems }
    }

    /// Writes `node.pem` with the key of a node, and `ca.pem` with the key `A`.
    fn write(&self, directory: &Path, sent: &str, trusted: &str) {
        for (name, labels, key) in [("node", sent, "node"), ("ca", trusted, "A")] {
            let pems: String = labels.split(' ').map(|it| &*self.pems[it]).collect();
            fs::write(directory.join(format!("{name}.pem")), pems).unwrap();
            let key = self.keys[key].serialize_pem();
            fs::write(directory.join(format!("{name}-key.pem")), key).unwrap();
        }
    }
}

fn parameters(key: &str) -> CertificateParams {
    let names = match key {
        "node" => vec!["node.fencepost.internal".to_owned(), "127.0.0.1".to_owned()],
        "caller" => vec!["billing.internal".to_owned()],
        _ => Vec::new(),
    };
    let mut params = CertificateParams::new(names).unwrap();
    match key {
        "node" => {}
        "caller" => params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth],
        _ => params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained),
    }
    let name = key.trim_end_matches('\'');
    params.distinguished_name.push(DnType::CommonName, name);
    params.use_authority_key_identifier_extension = true;
    params
}

#[tokio::test]
async fn the_first_end_in_the_chain_in_use_is_shown() {
    let (certificates, directory) = (Certificates::new(), scratch::in_memory());
    for (sent, trusted, expected) in CHAINS {
        certificates.write(directory.path(), sent, trusted);
        let run = cert(directory.path(), &["show", "node.pem"]).await;
        let case = format!("{sent} with {trusted}: {}{}", run.stdout, run.stderr);
        let is_refused = expected.starts_with("NO");
        assert!(run.stdout.contains(expected), "{case}");
        assert_eq!(run.code, Some(if is_refused { 3 } else { 0 }), "{case}");
        assert_eq!(run.stdout.contains("by clients  NO"), is_refused, "{case}");
        assert!(run.stdout.contains("by nodes    yes"), "{case}");
        assert!(
            expected != VALID || !run.stdout.contains("warning"),
            "{case}"
        );
    }
}

#[tokio::test]
async fn openssl_refuses_the_same_chains() {
    let (certificates, directory) = (Certificates::new(), scratch::in_memory());
    for (sent, trusted, expected) in CHAINS {
        certificates.write(directory.path(), sent, trusted);
        let mut openssl = tokio::process::Command::new("openssl");
        openssl.args("verify -trusted ca.pem -untrusted node.pem node.pem".split(' '));
        let run = finish(openssl.current_dir(directory.path())).await;
        let case = format!("{sent} with {trusted}: {}", run.stderr);
        assert_eq!(run.code != Some(0), expected.starts_with("NO"), "{case}");
    }
}

/// Nodes do not check the dates of the CAs that they trust.
#[tokio::test]
async fn the_ca_of_a_caller_is_checked_too() {
    let (certificates, directory) = (Certificates::new(), scratch::in_memory());
    let path = directory.path();
    certificates.write(path, "node", "A-ended");
    fs::write(path.join("caller.pem"), &certificates.pems["caller"]).unwrap();
    expect(
        path,
        &["caller.pem"],
        3,
        &[A_ENDED, "accepted    as a caller"],
    )
    .await;
}

#[tokio::test]
async fn a_new_certificate_that_its_ca_cuts_short_causes_a_warning() {
    let (certificates, directory) = (Certificates::new(), scratch::in_memory());
    let path = directory.path();
    for (trusted, warning) in [
        ("A-soon", Some(r#"its CA "A" (ca.pem)"#)),
        (
            "A-by-B B-ended",
            Some(r#"its CA "B" (ca.pem, certificate 2)"#),
        ),
        ("A-ended A", None),
        ("A A-soon", None),
    ] {
        certificates.write(path, "node", trusted);
        for kind in ["node", "client"] {
            let run = cert(path, &[kind, "a.internal", "--force"]).await;
            let case = format!("{kind} with {trusted}: {}", run.stderr.replace("./", ""));
            assert_eq!(run.code, Some(0), "{case}");
            match warning {
                Some(ca) => assert!(case.contains(ca) && case.contains("not for 365"), "{case}"),
                None => assert_eq!(run.stderr, "", "{case}"),
            }
        }
    }
    expect(path, &["a.internal.pem"], 0, &[VALID]).await;
    // Both end together, so another certificate would not help.
    certificates.write(path, "node", "A-soon");
    create(path, &["client", "a.internal", "--force"]).await;
    expect(path, &["a.internal.pem"], 0, &["replace the CA"]).await;
}

#[tokio::test]
async fn a_node_runs_and_names_the_ca_that_ends() {
    let certificates = Certificates::new();
    let mut cluster = Cluster::new(1).await;
    cluster.use_tls();
    let path = cluster.layout.dir().to_owned();
    let address = cluster.layout.client_address(1).to_string();
    for (sent, trusted, level, file, code, shown) in [
        (
            "node-by-I I-soon",
            "A",
            "WARN",
            "node.pem",
            0,
            format!(r#""I" ({address}, certificate 2)"#),
        ),
        (
            "node",
            "B A-ended",
            "ERROR",
            "ca.pem",
            3,
            r#""A" (./ca.pem, certificate 2)"#.to_owned(),
        ),
    ] {
        certificates.write(&path, sent, trusted);
        // The certificate has this address, and not that of the test.
        let mut arguments = cluster.initial_member_args(1);
        arguments.push("--advertise=127.0.0.1:7100".to_owned());
        cluster.start_with(1, &arguments);
        let parts = [
            level,
            "a CA of this node's TLS certificate",
            file,
            "place=2",
        ];
        wait_until("the log names the CA", || {
            let log = cluster.read_log(1);
            log.lines()
                .any(|line| parts.iter().all(|it| line.contains(it)))
        })
        .await;
        wait_until("the node listens", || {
            std::net::TcpStream::connect(&address).is_ok()
        })
        .await;
        expect(&path, &[&address], code, &[&shown]).await;
        cluster.kill(1);
    }
}
