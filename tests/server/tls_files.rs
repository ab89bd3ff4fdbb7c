//! Certificates of private CAs, in the files that nodes and clients use.

use std::{
    fs,
    ops::Range,
    path::{Path, PathBuf},
    process::{Output, Stdio},
    time::Duration,
};

use fencepost::{Client, Options};
use fencepost_testing::https;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, date_time_ymd,
};
use tempfile::TempDir;
use time::OffsetDateTime;
use tokio::{io::AsyncWriteExt, process::Command};

use crate::nodes::{Nodes, TLS_CHECK_INTERVAL};

/// The names of a node: the peer name and its address.
pub(crate) const NODE: [&str; 2] = ["node.fencepost.internal", "127.0.0.1"];
pub(crate) const CLIENT: [&str; 1] = ["billing.internal"];

/// The client may do everything.
const ACCESS: &str = r#"
[billing]
certificates = ["billing.internal"]
hold = ["*"]
operate = true
"#;

pub(crate) struct Authority(CertifiedIssuer<'static, KeyPair>, String);

impl Authority {
    pub(crate) fn new(name: &str) -> Self {
        Self::with_key(name, KeyPair::generate().unwrap(), 4096)
    }

    /// A certificate with the same name and key, which expires at the beginning of `year`.
    pub(crate) fn until(&self, year: i32) -> String {
        let key = KeyPair::from_pem(&self.0.key().serialize_pem()).unwrap();
        Self::with_key(&self.1, key, year).pem()
    }

    fn with_key(name: &str, key: KeyPair, year: i32) -> Self {
        let mut params = CertificateParams::default();
        params.not_after = date_time_ymd(year, 1, 1);
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(
            CertifiedIssuer::self_signed(params, key).unwrap(),
            name.to_owned(),
        )
    }

    pub(crate) fn pem(&self) -> String {
        self.0.pem()
    }
}

/// A directory with `ca.pem` and `access.toml`, and for each certificate `NAME.pem` and `NAME-key.pem`.
pub(crate) struct Files(TempDir);

impl Files {
    /// Trusts `authority`, and has certificates of a node and a client.
    pub(crate) fn new(authority: &Authority) -> Self {
        let files = Self(tempfile::tempdir().unwrap());
        files.write("ca.pem", &authority.pem());
        files.issue(authority, "node", &NODE);
        files.issue(authority, "client", &CLIENT);
        files.write("access.toml", ACCESS);
        files
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        // Readers never see half of a file.
        let part = self.path("part");
        fs::write(&part, text).unwrap();
        fs::rename(part, self.path(name)).unwrap();
    }

    /// Writes a certificate that is valid for years.
    pub(crate) fn issue(&self, authority: &Authority, file: &str, names: &[&str]) {
        self.issue_until(authority, file, names, 2100);
    }

    /// Writes a certificate that expires at the beginning of `year`.
    pub(crate) fn issue_until(&self, authority: &Authority, file: &str, names: &[&str], year: i32) {
        let validity = date_time_ymd(2020, 1, 1)..date_time_ymd(year, 1, 1);
        self.issue_for(authority, file, names, validity);
    }

    pub(crate) fn issue_for(
        &self,
        authority: &Authority,
        file: &str,
        names: &[&str],
        validity: Range<OffsetDateTime>,
    ) {
        let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
        let mut params = CertificateParams::new(names).unwrap();
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        (params.not_before, params.not_after) = (validity.start, validity.end);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &authority.0).unwrap();
        self.write(&format!("{file}-key.pem"), &key.serialize_pem());
        self.write(&format!("{file}.pem"), &certificate.pem());
    }

    /// Prepares nodes that use these files.
    pub(crate) fn prepare_nodes(&self, count: usize) -> Nodes {
        let mut nodes = Nodes::prepare(count);
        self.secure(&mut nodes);
        nodes
    }

    /// Lets nodes use these files from their next start on.
    pub(crate) fn secure(&self, nodes: &mut Nodes) {
        for n in 0..nodes.slots.len() {
            for (flag, file) in [
                ("tls-cert", "node.pem"),
                ("tls-key", "node-key.pem"),
                ("tls-ca", "ca.pem"),
                ("access-file", "access.toml"),
            ] {
                nodes.set(n, flag, self.path(file).to_str().unwrap());
            }
        }
    }

    pub(crate) async fn start_nodes(&self, count: usize) -> Nodes {
        let mut nodes = self.prepare_nodes(count);
        nodes.run_all().await;
        nodes
    }

    /// The options of a client with this certificate.
    pub(crate) fn options(&self, file: &str) -> Options {
        let certificate = self.path(&format!("{file}.pem"));
        Options::default()
            .ca(self.path("ca.pem"))
            .certificate(certificate, self.path(&format!("{file}-key.pem")))
            .tls_check_interval(TLS_CHECK_INTERVAL)
    }

    pub(crate) fn client(&self, nodes: &Nodes, file: &str) -> Client {
        Client::connect(client_addresses(nodes), self.options(file)).unwrap()
    }

    /// Sends `input` over TLS with `openssl s_client`, and returns what it prints until the server closes.
    pub(crate) async fn s_client(
        &self,
        address: impl ToString,
        input: &str,
        more: &[&str],
    ) -> Output {
        let mut client = self.start_s_client(&address.to_string(), more);
        let mut stdin = client.stdin.take().unwrap();
        stdin.write_all(input.as_bytes()).await.unwrap();
        let output = tokio::time::timeout(Duration::from_secs(20), client.wait_with_output());
        output.await.expect("the server closes").unwrap()
    }

    pub(crate) fn start_s_client(&self, address: &str, more: &[&str]) -> tokio::process::Child {
        Command::new("openssl")
            .args(["s_client", "-ign_eof", "-connect", address, "-CAfile"])
            .arg(self.path("ca.pem"))
            .args(more)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("openssl is installed")
    }

    /// The value of a metric. `name` includes its labels.
    pub(crate) async fn metric(&self, nodes: &Nodes, n: usize, name: &str) -> Option<f64> {
        let agent = https::agent(&self.path("ca.pem"));
        let url = format!("https://{}/metrics", nodes.node(n).addresses().http);
        let get = move || agent.get(url).call()?.body_mut().read_to_string();
        let page = tokio::task::spawn_blocking(get).await.unwrap().ok()?;
        let line = page.lines().find_map(|line| line.strip_prefix(name));
        line?.trim().parse().ok()
    }
}

pub(crate) fn client_addresses(nodes: &Nodes) -> Vec<String> {
    let all = 0..nodes.slots.len();
    all.map(|n| nodes.flag(n, "listen").to_owned()).collect()
}

pub(crate) fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}
