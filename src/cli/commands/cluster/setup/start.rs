//! The last part of `fencepost cluster install`: starts the node with systemd, and reports its state.

use std::fs;
use std::io::Write as _;
use std::time::{Duration, Instant};

use fencepost_server::config::{Config, is_blank};

use super::machine::{UNIT, data_directory, systemctl};
use crate::certificates::files;
use crate::output::exit::{self, Failure, UNAVAILABLE, UNEXPECTED};
use crate::output::{OutputFormat, console};
use crate::session::readiness;
use crate::text::duration;

/// A node that waits for others is not ready, so without `--wait` the command asks only for this long.
const SHORT_WAIT: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Has the id of the process that runs with former settings. A reboot deletes it, and so ends the reuse of ids.
const OUTDATED_PROCESS: &str = "/run/fencepost-node.outdated";

/// The id of the last process that used the data directory.
fn process_id(config: &Config) -> Option<Vec<u8>> {
    fs::read(data_directory(config).join("LOCK")).ok()
}

/// Notes that the running node lacks the new settings, so that a repeat of the command says so, too.
pub(super) fn note_new_settings(config: &Config) -> exit::CommandResult {
    process_id(config).map_or(Ok(()), |id| {
        files::write(OUTDATED_PROCESS.as_ref(), id, 0o600, true)
    })
}

/// Starts the node, and reports its state. A running member is never restarted, because the cluster may need it.
pub(super) fn start(config: &Config, wait: Option<Duration>) -> exit::CommandResult {
    let continues = systemctl("is-active").is_ok() && !is_blank(&data_directory(config));
    systemctl("enable")?;
    if !continues {
        systemctl("restart")?;
    }
    let mut stdout = console::stdout(OutputFormat::Human);
    writeln!(
        stdout,
        "Installed {UNIT}. Delete your copy of the bundle on this machine: it has the node's key."
    )?;
    if continues && fs::read(OUTDATED_PROCESS).is_ok_and(|id| Some(id) == process_id(config)) {
        let advice = "see \"Restarts and upgrades\" in docs/running-a-cluster.md";
        writeln!(stdout, "The new settings need a restart: {advice}.")?;
        if wait.is_none() {
            return Ok(());
        }
    }
    match (wait_for_vote(config, wait.unwrap_or(SHORT_WAIT))?, wait) {
        (None, _) => Ok(writeln!(stdout, "The node is ready.")?),
        (Some(reason), None) => Ok(writeln!(
            stdout,
            "The node runs, but is not ready yet: {reason}\nTo ask again: fencepost ready --config /etc/fencepost/node.toml"
        )?),
        (Some(reason), Some(wait)) => {
            let message = format!(
                "the node does not vote after {}: {reason}",
                duration::human(wait)
            );
            Err(Failure::new(UNAVAILABLE, message)
                .hint("It keeps running. Stop no other node until it votes."))
        }
    }
}

/// Returns why the node does not vote at the end of `limit`. Prints each earlier reason of a long wait.
#[expect(
    clippy::disallowed_methods,
    reason = "a command waits for a limited time, and pauses between its attempts"
)]
fn wait_for_vote(config: &Config, limit: Duration) -> Result<Option<String>, Failure> {
    let began = Instant::now();
    let mut shown = String::new();
    loop {
        std::thread::sleep(POLL_INTERVAL);
        let Some(reason) = why_no_vote(config) else {
            return Ok(None);
        };
        systemctl("is-active").map_err(|_| {
            Failure::new(UNEXPECTED, "the node has stopped")
                .hint(format_args!("`journalctl -u {UNIT}` shows why."))
        })?;
        if began.elapsed() >= limit {
            return Ok(Some(reason));
        }
        if began.elapsed() >= SHORT_WAIT && reason != shown {
            writeln!(console::stderr(), "Waiting: {reason}")?;
            shown = reason;
        }
    }
}

fn why_no_vote(config: &Config) -> Option<String> {
    let (address, has_tls) = (config.http_listen, config.tls.is_some());
    let url = readiness::url(address, has_tls);
    let reason = readiness::get(&url).and_then(|(status, reason)| match status {
        // A learner that an operator has added can be ready.
        200 => Ok(readiness::is_learner(address, has_tls)?
            .then(|| "this node has no vote yet: run `fencepost cluster promote`".to_owned())),
        _ => Ok(Some(reason.trim().to_owned())),
    });
    reason.unwrap_or_else(|error| Some(format!("no answer from {url}: {error}")))
}
