//! Runs the probe and reads its report.

use fencepost_testing::{binary::fencepost, running::Running};
use serde_json::Value;

use crate::service::Service;

/// The result of a run.
pub(crate) struct ProbeRun {
    pub(crate) code: Option<i32>,
    pub(crate) printed: String,
}

/// Options that keep a run short. Tests can override them.
const SHORT: [[&str; 2]; 2] = [["--others", "20"], ["--idle", "10ms"]];

/// Runs the probe with the options that enable all checks except those for issuers.
pub(crate) fn probe(service: &Service, more: &[&str]) -> ProbeRun {
    let url = service.url();
    let restart = service.restart_command();
    let mut all = vec!["--read-url", &url, "--restart-command", &restart];
    all.extend(more);
    for short in SHORT.iter().filter(|short| !more.contains(&short[0])) {
        all.extend(short);
    }
    probe_url(&url, &all)
}

/// Runs the probe with only these options.
pub(crate) fn probe_url(url: &str, options: &[&str]) -> ProbeRun {
    run(&[&["guard", "probe", url], options].concat())
}

/// Runs `fencepost` with these arguments until it exits.
pub(crate) fn run(arguments: &[&str]) -> ProbeRun {
    let mut running = Running::start(&mut fencepost(arguments));
    let status = running.end();
    ProbeRun {
        code: status.code(),
        printed: running.printed(),
    }
}

impl ProbeRun {
    /// The JSON object in the output of `--output json`.
    pub(crate) fn json(&self) -> Value {
        let object = self.printed.lines().find(|line| line.starts_with('{'));
        serde_json::from_str(object.unwrap_or_else(|| panic!("no JSON object: {}", self.printed)))
            .unwrap()
    }

    /// The names of the checks with this outcome.
    pub(crate) fn checks_with(&self, outcome: &str) -> Vec<String> {
        let report = self.json();
        let checks = report["checks"].as_array().unwrap();
        checks
            .iter()
            .filter(|check| check["outcome"] == outcome)
            .map(|check| check["name"].as_str().unwrap().to_owned())
            .collect()
    }

    /// All findings, in the order of the checks.
    pub(crate) fn findings(&self) -> Vec<Value> {
        let report = self.json();
        let checks = report["checks"].as_array().unwrap().iter();
        checks
            .filter_map(|check| check["findings"].as_array())
            .flatten()
            .cloned()
            .collect()
    }
}
