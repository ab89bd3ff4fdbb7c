//! A directory remembers the first cluster that a command with `--dir` has reached.
//!
//! Its later bundles form no other cluster without `--new-cluster`, and commands warn if the names lead to another one. Only
//! `cluster bundle` rewrites the bundles, because a provisioning tool may replace machines whose bundles have changed.
//!
//! If the directory has the file [`PIN`], `app.env` also names this cluster. Directories before 0.1.8 lack it, because their
//! applications may rely on following a cluster that is formed anew.

use std::path::Path;

use fencepost_core::grant::ClusterId;

use super::bundle::Bundle;
use super::directory::{Directory, read_text};
use super::machine::are_founders;
use crate::certificates::files;
use crate::output::exit::{self, Failure, USAGE};
use crate::text::shell::quote;

const CLUSTER_ID: &str = "cluster-id";
const PIN: &str = "pin-cluster-id";

/// Makes a new directory pin its applications to its cluster.
pub(super) fn enable_pin(directory: &Path) -> exit::CommandResult {
    let text = "While this file exists, `fencepost cluster bundle` writes the cluster's id into app.env.\n";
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

    /// Records `cluster` if it is the first. Returns a warning if the directory belongs to another one.
    pub(crate) fn check_cluster(&self, cluster: ClusterId) -> Option<String> {
        let path = self.path.join(CLUSTER_ID);
        if !self.has_seen_cluster() {
            // The directory may be read-only. `warn_of_forming` then says so.
            drop(files::write(&path, format!("{cluster}\n"), 0o644, false));
            return None;
        }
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

    /// Returns a warning if `app.env` pins another cluster than that of the directory.
    pub(crate) fn check_app_pin(&self) -> Option<String> {
        let (known, path) = (self.known_cluster()?, self.path.join("app.env"));
        let text = read_text(&path).ok()?;
        // The file has one line for systemd, and one for shells.
        let other = text.lines().find_map(|line| {
            let assignment = line.strip_prefix("export ").unwrap_or(line);
            let value = assignment.strip_prefix("FENCEPOST_CLUSTER_ID=")?;
            let id = value.trim().trim_matches(['"', '\'']);
            (!id.is_empty() && id.parse().ok() != Some(known)).then_some(id)
        })?;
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

    /// Returns a warning if the bundles in this directory could form a second cluster beside the running `cluster`.
    pub(crate) fn warn_of_forming(&self, cluster: ClusterId) -> Option<String> {
        if !are_founders(self.nodes.keys().copied().map(u64::from)) {
            return None;
        }
        let read = |host| Bundle::read(&self.path.join(format!("{host}.tar")));
        let mut bundles = self.nodes.values().flat_map(read);
        let directory = quote(&self.path.display().to_string());
        let remedy = match self.has_seen_cluster() {
            true => format!(
                "Run `fencepost cluster bundle --dir {directory}`, and use its bundles from now on. If your provisioning \
                 tool replaces a machine whose bundle changes, let it replace only one at a time"
            ),
            false => format!(
                "This command cannot write to {directory}: put {cluster} into the file {CLUSTER_ID} of the original \
                 directory, and run `fencepost cluster bundle` there"
            ),
        };
        bundles
            .any(|bundle| !bundle.has_formed)
            .then(|| format!("on new machines, the bundles would form a second cluster. {remedy}"))
    }
}
