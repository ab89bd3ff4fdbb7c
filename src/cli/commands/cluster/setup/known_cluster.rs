//! A directory remembers the first cluster that a command with `--dir` has reached.
//!
//! Its later bundles form no other cluster without `--new-cluster`, and commands warn if the names lead to another one. Only
//! `cluster bundle` rewrites the bundles, because a provisioning tool may replace machines whose bundles have changed.

use fencepost_core::grant::ClusterId;

use super::bundle::Bundle;
use super::directory::{Directory, read_text};
use super::machine::are_founders;
use crate::certificates::files;
use crate::text::shell::quote;

const CLUSTER_ID: &str = "cluster-id";

impl Directory {
    pub(super) fn has_seen_cluster(&self) -> bool {
        self.path.join(CLUSTER_ID).exists()
    }

    /// Records `cluster` if it is the first. Returns a warning if the directory belongs to another one.
    pub(crate) fn check_cluster(&self, cluster: ClusterId) -> Option<String> {
        let path = self.path.join(CLUSTER_ID);
        if !self.has_seen_cluster() {
            // The directory may be read-only. `warn_of_forming` then says so.
            drop(files::write(&path, format!("{cluster}\n"), 0o644, false));
            return None;
        }
        let known = read_text(&path).ok();
        let known = known.and_then(|text| text.trim().parse::<ClusterId>().ok());
        let file = quote(&path.display().to_string());
        let accept = format!("echo {cluster} > {file}");
        match known {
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
