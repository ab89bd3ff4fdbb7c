//! Runs commands against a node, and lists the fields and exit codes of their results.

use fencepost_testing::{ports, running::Running};
use serde_json::Value;

use super::Inventory;
use crate::shell::{Shell, listening, parse};

/// The options of all nodes.
pub(super) const SERVE: &str =
    "serve --listen 127.0.0.1:0 --http-listen 127.0.0.1:0 --free-space-floor 0";

pub(super) struct Session {
    pub(super) node: Running,
    /// The fields `client`, `peer` and `http`.
    pub(super) addresses: Value,
    pub(super) shell: Shell,
    pub(super) offered: Inventory,
}

impl Session {
    /// Starts a cluster of one node, and waits until it answers.
    pub(super) fn start(mut shell: Shell, options: &str) -> Self {
        let peer = format!("127.0.0.1:{}", ports::free());
        let mut node = shell.start_forming(&format!(
            "{SERVE} --node-id 1 --data-dir 1 --audit-log audit --peer-listen {peer} --peers 1={peer} {options}"
        ));
        let addresses = listening(&mut node);
        let client = addresses["client"].as_str().unwrap().to_owned();
        shell.variables.push(("FENCEPOST_ENDPOINTS", client));
        shell.text("list");
        Self {
            node,
            addresses,
            shell,
            offered: Inventory::default(),
        }
    }

    /// Runs a command that prints one object. `subject` identifies it in the recorded lists.
    pub(super) fn run(&mut self, subject: &str, line: &str) -> Value {
        let output = self
            .shell
            .command(&format!("--output json {line}"))
            .output()
            .unwrap();
        println!("{line}: {output:?}");
        self.offered
            .add(subject, format!("exit={}", output.status.code().unwrap()));
        let value = parse(str::from_utf8(&output.stdout).unwrap());
        self.offered.add_json(subject, &value);
        value
    }

    /// Runs a command for its exit code.
    pub(super) fn exit(&mut self, subject: &str, line: &str) {
        let code = self.shell.start(line).end().code().unwrap();
        self.offered.add(subject, format!("exit={code}"));
    }

    /// Adds the lines of an audit log that have one of these kinds.
    pub(super) fn add_audit_lines(&mut self, file: &str, kinds: &[&str]) {
        for line in self.shell.audit_lines(file) {
            let kind = line["kind"].as_str().unwrap();
            if kinds.contains(&kind) {
                let name = line["command"]["op"].as_str().unwrap_or(kind);
                self.offered.add_json(&format!("audit {name}"), &line);
            }
        }
    }
}
