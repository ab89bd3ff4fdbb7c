//! A directory remembers the first cluster that a command with `--dir` has reached.
//!
//! `cluster form` then forms no other from it, and commands warn if the names lead to another one. The bundles do not depend
//! on this record, because a provisioning tool may replace machines whose bundles have changed.
//!
//! If the directory has the file [`PIN`], `app.env` also names this cluster. Directories before 0.1.8 lack it, because their
//! applications may rely on following a cluster that is formed anew.

use std::path::Path;

use fencepost_core::grant::ClusterId;

use super::directory::{Directory, read_text};
use crate::certificates::files;
use crate::output::exit::{self, Failure, UNEXPECTED, USAGE};
use crate::text::shell::quote;

const CLUSTER_ID: &str = "cluster-id";
const PIN: &str = "pin-cluster-id";

/// Makes a new directory pin its applications to its cluster.
pub(super) fn enable_pin(directory: &Path) -> exit::CommandResult {
    let text = "While this file exists, `fencepost cluster form` and `bundle` write the cluster's id into app.env.\n";
    files::write(&directory.join(PIN), text, 0o600, false)
}

impl Directory {
    pub(crate) fn has_seen_cluster(&self) -> bool {
        self.path.join(CLUSTER_ID).exists()
    }

    pub(super) fn known_cluster(&self) -> Option<ClusterId> {
        let text = read_text(&self.path.join(CLUSTER_ID)).ok()?;
        text.trim().parse().ok()
    }

    pub(super) fn pins_cluster(&self) -> bool {
        self.path.join(PIN).exists()
    }

    /// Returns the only cluster that applications may use. A damaged record fails, so that it cannot remove the pin.
    pub(super) fn pinned_cluster(&self) -> Result<Option<ClusterId>, Failure> {
        if !self.pins_cluster() || !self.has_seen_cluster() {
            return Ok(None);
        }
        self.known_cluster().map(Some).ok_or_else(|| {
            let path = self.path.join(CLUSTER_ID);
            let message = format!(
                "{} has no cluster id of 32 hexadecimal digits",
                path.display()
            );
            Failure::new(USAGE, message)
                .hint("`fencepost cluster status --dir DIR` prints the command that corrects it.")
        })
    }

    /// Refuses a directory that would forget the cluster that it forms, and so could form a second one.
    pub(crate) fn check_can_record(&self) -> exit::CommandResult {
        if self.has_seen_cluster() {
            return Ok(());
        }
        tempfile::tempfile_in(&self.path).map(drop).map_err(|error| {
            let path = self.path.display();
            let message = format!("cannot record the cluster's id in {path}: {error}");
            Failure::new(UNEXPECTED, message)
                .hint("Nothing has changed. Use the original directory, as a user who may write to it.")
        })
    }

    /// Records `cluster` durably if it is the first.
    pub(crate) fn record_cluster(&self, cluster: ClusterId) -> exit::CommandResult {
        if self.has_seen_cluster() {
            return Ok(());
        }
        let path = self.path.join(CLUSTER_ID);
        match files::write(&path, format!("{cluster}\n"), 0o644, false) {
            // Another command was faster.
            Err(_) if self.has_seen_cluster() => Ok(()),
            written => written,
        }
    }

    /// Records `cluster` if it is the first. Returns a warning if the directory belongs to another one.
    pub(crate) fn check_cluster(&self, cluster: ClusterId) -> Option<String> {
        // A read-only copy serves all commands but `cluster form`, which refuses it.
        self.record_cluster(cluster).ok()?;
        let path = self.path.join(CLUSTER_ID);
        let file = quote(&path.display().to_string());
        let accept = format!("echo {cluster} > {file}");
        match self.known_cluster() {
            Some(known) if known == cluster => None,
            Some(known) => Some(format!(
                "the nodes belong to cluster {cluster}, but this directory to cluster {known}. If that one still runs, both \
                 grant the same locks: stop one of them. If you have formed the new one on purpose, run: {accept}"
            )),
            None => Some(format!(
                "{file} has no readable cluster id. If the nodes are the right ones, run: {accept}"
            )),
        }
    }

    /// Writes the recorded id into `app.env` unless it is there. Returns [`Self::describe_pin`].
    pub(crate) fn update_pin(&self) -> Result<String, Failure> {
        if let Some(id) = self.pinned_cluster()? {
            let pins = self.app_pins();
            if pins.is_empty() || pins.iter().any(|pin| pin.parse().ok() != Some(id)) {
                self.write_environments(Some(id))?;
            }
        }
        self.describe_pin()
    }

    /// Says which cluster a current `app.env` accepts.
    pub(super) fn describe_pin(&self) -> Result<String, Failure> {
        Ok(match self.pinned_cluster()? {
            Some(id) => format!(
                "app.env pins cluster {id}. Set FENCEPOST_CLUSTER_ID to it in each application."
            ),
            None if self.pins_cluster() => {
                "app.env accepts any cluster until `fencepost cluster form --dir` pins one.".to_owned()
            }
            None => "app.env accepts any cluster: see \"Pinning the cluster id\" in docs/reference/cluster.md."
                .to_owned(),
        })
    }

    /// Returns the ids in `app.env`, if it can be read. It has one line for systemd, and one for shells.
    fn app_pins(&self) -> Vec<String> {
        let text = read_text(&self.path.join("app.env")).unwrap_or_default();
        let pins = text.lines().filter_map(|line| {
            let assignment = line.strip_prefix("export ").unwrap_or(line);
            let value = assignment.strip_prefix("FENCEPOST_CLUSTER_ID=")?;
            let id = value.trim().trim_matches(['"', '\'']);
            (!id.is_empty()).then(|| id.to_owned())
        });
        pins.collect()
    }

    /// Returns a warning if `app.env` pins another cluster than that of the directory.
    pub(crate) fn check_app_pin(&self) -> Option<String> {
        let (known, path) = (self.known_cluster()?, self.path.join("app.env"));
        let mut pins = self.app_pins().into_iter();
        let other = pins.find(|pin| pin.parse().ok() != Some(known))?;
        Some(format!(
            "{} pins cluster {other}, but this directory belongs to cluster {known}, so the applications refuse it. Run \
             `fencepost cluster bundle --dir {}`, and give them the new file",
            path.display(),
            quote(&self.path.display().to_string())
        ))
    }

    /// Returns a warning if [`Self::check_app_pin`] cannot read its file.
    pub(crate) fn warn_of_unread_pin(&self) -> Option<String> {
        let path = self.path.join("app.env");
        let failure = read_text(&path).err().filter(|_| path.exists())?;
        let why = failure.message();
        Some(format!("the pin of the applications is not checked: {why}"))
    }
}
