//! TLS for a cluster, with one caller who may do everything.

use std::{fs, path::PathBuf};

use fencepost_tls::{ClientTls, TlsFiles};

use super::{
    Cluster, NODE_ID_MAX,
    machines::{ALL_NODES, node_name},
};
use crate::binary::fencepost;

const ACCESS: &str = "ops = { certificates = ['ops.test'], operate = true, hold = ['*'] }\n";

const CLIENT_FILES: [(&str, &str); 3] = [
    ("FENCEPOST_CA", "ca.pem"),
    ("FENCEPOST_CERT", "ops.pem"),
    ("FENCEPOST_KEY", "ops-key.pem"),
];

impl Cluster {
    /// Turns on TLS for nodes that start from now on, and for the calls and commands of the harness, except those to
    /// the HTTP port. The certificate has the addresses and names of all nodes.
    pub fn use_tls(&mut self) {
        let dir = self.layout.dir().to_owned();
        let run = |arguments: &str| {
            let arguments: Vec<_> = arguments.split(' ').collect();
            let output = fencepost(&arguments).current_dir(&dir).output().unwrap();
            assert!(output.status.success(), "{output:?}");
        };
        let mut hosts = std::collections::BTreeSet::from([ALL_NODES.to_owned()]);
        for node in 1..=NODE_ID_MAX {
            let ip = self.layout.client_address(node).ip();
            hosts.extend([ip.to_string(), node_name(node)]);
        }
        let hosts = Vec::from_iter(hosts).join(" ");
        run("cert ca");
        run(&format!("cert node {hosts} --out node"));
        run("cert client ops.test --out ops");
        fs::write(dir.join("access.toml"), ACCESS).unwrap();
        for (flag, file) in [
            ("tls-ca", "ca.pem"),
            ("tls-cert", "node.pem"),
            ("tls-key", "node-key.pem"),
            ("access-file", "access.toml"),
        ] {
            self.set_flag(flag, dir.join(file).to_str().unwrap());
        }
        let [ca, certificate, key] = CLIENT_FILES.map(|(_, file)| dir.join(file));
        let files = TlsFiles::new(ca).certificate(certificate, key);
        self.tls = Some(ClientTls::open(files).unwrap());
    }

    /// The variables that a client needs after [`Self::use_tls`]; none before.
    pub fn tls_variables(&self) -> Vec<(&'static str, PathBuf)> {
        let files = CLIENT_FILES.into_iter().filter(|_| self.tls.is_some());
        files
            .map(|(name, file)| (name, self.layout.dir().join(file)))
            .collect()
    }
}
