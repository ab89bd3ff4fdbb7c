//! Runs command lines of a `fencepost` binary in a temporary directory.

use std::{path::PathBuf, process::Command};

use fencepost_testing::{binary::clean_command, running::Running, scratch};
use serde_json::Value;
use tempfile::TempDir;

pub(crate) struct Shell {
    binary: PathBuf,
    directory: TempDir,
    pub(crate) variables: Vec<(&'static str, String)>,
}

impl Shell {
    pub(crate) fn new(binary: impl Into<PathBuf>) -> Self {
        Self {
            binary: binary.into(),
            directory: scratch::in_memory(),
            variables: vec![("FENCEPOST_TIMEOUT", "30s".to_owned())],
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = clean_command(&self.binary);
        command.args(shlex::split(line).unwrap());
        command
            .env("NO_COLOR", "1")
            .envs(self.variables.iter().cloned());
        command.current_dir(&self.directory);
        command
    }

    pub(crate) fn start(&self, line: &str) -> Running {
        Running::start(&mut self.command(line))
    }

    /// Starts a node that forms its cluster unasked, as those of all releases can.
    pub(crate) fn start_forming(&self, line: &str) -> Running {
        Running::start(self.command(line).env("FENCEPOST_JOIN", "false"))
    }

    /// The standard output of a command that must succeed.
    pub(crate) fn text(&self, line: &str) -> String {
        let output = self.command(line).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    pub(crate) fn json(&self, line: &str) -> Value {
        parse(&self.text(&format!("{line} --output json")))
    }

    /// The complete lines of an audit log.
    pub(crate) fn audit_lines(&self, name: &str) -> Vec<Value> {
        let bytes = std::fs::read(self.path(name)).unwrap();
        let text = String::from_utf8_lossy(&bytes);
        let lines = text
            .split_inclusive('\n')
            .filter(|line| line.ends_with('\n'));
        lines.map(parse).collect()
    }
}

/// Waits until a node has bound its ports, and returns the line with its addresses.
pub(crate) fn listening(node: &mut Running) -> Value {
    parse(&node.wait_for(r#""event":"listening""#))
}

pub(crate) fn parse(json: &str) -> Value {
    serde_json::from_str(json).unwrap_or_else(|error| panic!("{error}: {json}"))
}
