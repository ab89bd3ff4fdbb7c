//! Clusters as docs/running-a-cluster.md sets them up: from `cluster init`, with TLS and an access file.
//!
//! A machine is a loopback address, and a directory into which its bundle is unpacked. `tests/deploy/machines` has whole
//! machines, with `cluster install` and systemd.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use fencepost_testing::{
    binary,
    markdown::blocks_in,
    nodes::Cluster,
    process::Process,
    waiting::{TIMEOUT, eventually},
};

use crate::{Run, finish};

const GUIDE: &str = include_str!("../../../docs/running-a-cluster.md");

/// A busy machine must not cause elections.
const PATIENT: &str = "heartbeat = '200ms'\nelection_min = '2s'\nelection_max = '3s'\n";

/// The pages name five hosts.
const HOSTS: usize = 5;

/// Returns the shell commands of the page's only block with this name.
pub(crate) fn block<'a>(page: &'a str, name: &str) -> &'a str {
    let [script] = blocks_in(page, &format!("sh {name}")).try_into().unwrap();
    script
}

pub(crate) struct InstalledCluster {
    /// The operator's working directory.
    home: PathBuf,
    /// The cluster's directory in it.
    name: &'static str,
    hosts: Vec<String>,
    nodes: BTreeMap<usize, Process>,
}

impl InstalledCluster {
    /// Starts three nodes of the issuer `prod`, whose directory is `name` in `home`.
    pub(crate) async fn start(home: &Path, name: &'static str) -> Self {
        let mut hosts = Vec::new();
        for _ in 0..HOSTS {
            let unused = Cluster::new(1).await;
            hosts.push(unused.layout.client_address(1).ip().to_string());
        }
        let mut cluster = Self {
            home: home.to_owned(),
            name,
            hosts,
            nodes: BTreeMap::new(),
        };
        let init = block(GUIDE, "init.sh").trim_end();
        let bundle = format!("fencepost cluster bundle --dir {name}");
        let patient = format!("printf \"{PATIENT}\" >>{name}/settings.toml");
        let prepare = format!("{init} --dir {name}; {patient}; {bundle}");
        cluster.output(&prepare).await;
        for node in 1..=3 {
            cluster.install(node).await;
            cluster.start_node(node);
        }
        let form = block(GUIDE, "form-cluster.sh").replace("prod", name);
        cluster.output(&form).await;
        cluster.wait_until_ready().await;
        cluster
    }

    pub(crate) fn host(&self, node: usize) -> &str {
        &self.hosts[node - 1]
    }

    /// The directory that stands for `/etc/fencepost`. It also has the node's data and log.
    pub(crate) fn machine(&self, node: usize) -> PathBuf {
        self.home.join(self.host(node))
    }

    /// A shell of the operator, which stops at the first failure. The pages' hosts are replaced by this cluster's.
    pub(crate) fn command(&self, script: &str) -> tokio::process::Command {
        let script = (1..=HOSTS).fold(script.to_owned(), |script, node| {
            script.replace(&format!("node-{node}.example.org"), self.host(node))
        });
        let mut command = tokio::process::Command::from(binary::shell("bash"));
        command.args(["-euo", "pipefail", "-c", &script]);
        command.env("FENCEPOST_HOLDER", "operator");
        command.env("FENCEPOST_TIMEOUT", "50s");
        command.current_dir(&self.home);
        command
    }

    pub(crate) async fn run(&self, script: &str) -> Run {
        finish(&mut self.command(script)).await
    }

    /// Runs a script that must succeed.
    pub(crate) async fn output(&self, script: &str) -> String {
        let run = self.run(script).await;
        assert_eq!(run.code, Some(0), "{script}: {}{}", run.stdout, run.stderr);
        run.stdout.trim().to_owned()
    }

    pub(crate) async fn install(&self, node: usize) {
        let (name, host) = (self.name, self.host(node));
        let unpack = format!("mkdir -p {host}; tar -xf {name}/{host}.tar -C {host}");
        self.output(&unpack).await;
    }

    /// The options that replace the addresses and absolute paths of the node's settings.
    pub(crate) fn options(&self, node: usize) -> String {
        let host = self.host(node);
        format!(
            "--config node.toml --data-dir data --access-file node/access.toml \
             --tls-ca node/ca.pem --tls-cert node/node.pem --tls-key node/node-key.pem \
             --listen {host}:7100 --peer-listen {host}:7200 --http-listen {host}:7300"
        )
    }

    pub(crate) fn start_node(&mut self, node: usize) {
        let (options, machine) = (self.options(node), self.machine(node));
        let mut command = binary::fencepost(&["serve"]);
        command.args(options.split(' ')).current_dir(&machine);
        command.env("FENCEPOST_TEST_REPLACE_AFTER_MS", "1000");
        let process = Process::with_log(&mut command, &machine.join("log"));
        self.nodes.insert(node, process);
    }

    pub(crate) fn kill_node(&mut self, node: usize) {
        self.nodes.remove(&node).unwrap().kill();
    }

    /// Waits until `cluster status` reaches every member, and has no warning about the access file.
    pub(crate) async fn wait_until_ready(&self) {
        let status = format!("fencepost cluster status --dir {} --strict", self.name);
        eventually("all nodes are ready", TIMEOUT, async || {
            let run = self.run(&status).await;
            (run.code == Some(0) && !run.stderr.contains("access file")).then_some(())
        })
        .await;
    }

    /// Replaces the `hold` entries of the application, on all nodes.
    pub(crate) async fn let_application_hold(&self, entries: &str) {
        let name = self.name;
        let edit = format!("sed -i \"s|^hold = .*|hold = {entries}|\" {name}/access.toml");
        let script = format!("{edit}; fencepost cluster bundle --dir {name}");
        self.output(&script).await;
        for node in self.nodes.keys() {
            self.install(*node).await;
        }
        self.wait_until_ready().await;
    }
}
