//! The name of the holder.
//!
//! A holder that acquires its resource again replaces its own grant, so two jobs with one name would both run.
//! The default names are therefore unique, also in containers, where process ids and host names repeat.

use std::env;
use std::os::unix::process::parent_id;

use fencepost::{Client, process_holder};
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::token::TokenValue;

use super::grant_notes::{GrantNotes, Note};
use crate::os::job::Process;
use crate::text::shell::quote;

/// The length of the random end that the libraries give a name.
const RANDOM_DIGITS_MIN: usize = 10;

#[derive(Debug, clap::Args)]
pub(crate) struct HolderOptions {
    /// Name of the holder [default: user@host:pid:suffix, which stands for the calling shell].
    ///
    /// Different scripts act as different holders, also in containers. `renew` and `release` use the name
    /// under which the same script has acquired the grant.
    #[arg(long, short = 'H', env = "FENCEPOST_HOLDER", value_name = "NAME")]
    holder: Option<Holder>,
}

impl HolderOptions {
    pub(crate) fn given(&self) -> Option<&Holder> {
        self.holder.as_ref()
    }

    pub(crate) fn holder(&self) -> Holder {
        self.holder.clone().unwrap_or_else(shell_holder)
    }

    /// Returns the name with which to renew or release a grant, and the note of the grant if it is this job's.
    pub(crate) async fn for_grant(
        &self,
        client: &Client,
        resource: &ResourceName,
        token: TokenValue,
    ) -> (Holder, Option<Note>) {
        let notes = GrantNotes::new(resource, token);
        let mut found = notes.find();
        if found.len() > 1 {
            // This makes the client learn its cluster. The next call reports a failure.
            let _ = client.status().await;
            found.retain(|note| Some(note.cluster) == client.cluster_id());
        }
        let Some(note) = found.pop() else {
            return (self.holder(), None);
        };
        match (&self.holder, notes.is_own(&note)) {
            (Some(given), _) if *given == note.holder => (given.clone(), Some(note)),
            (Some(given), true) if is_made_from(&note.holder, given, client) => {
                (note.holder.clone(), Some(note))
            }
            (Some(given), _) => (given.clone(), None),
            (None, true) => (note.holder.clone(), Some(note)),
            // Another job can have the same default name. The cluster refuses this one.
            (None, false) => (client.unique_holder(None), None),
        }
    }

    /// The `--holder` option that a follow-up command needs to act as `used`, or nothing if a note, the default or the
    /// environment gives this name.
    pub(crate) fn flag(&self, used: &Holder, has_note: bool) -> String {
        let needed = match &self.holder {
            None if has_note || (parent_id() != 0 && *used == shell_holder()) => {
                return String::new();
            }
            Some(given) if has_note => given,
            _ => used,
        };
        if env::var("FENCEPOST_HOLDER").is_ok_and(|name| name == needed.as_str()) {
            return String::new();
        }
        format!(" --holder {}", quote(needed.as_str()))
    }
}

/// Returns whether another `acquire` is likely to use this name too. The default name of a script looks like a random one,
/// so only the `note` of the grant tells them apart.
pub(crate) fn is_fixed(name: &Holder, note: Option<&Note>) -> bool {
    let looks_random = name.as_str().rsplit_once(':').is_some_and(|(_, end)| {
        end.len() >= RANDOM_DIGITS_MIN && end.bytes().all(|byte| byte.is_ascii_hexdigit())
    });
    !looks_random || note.map_or_else(|| *name == shell_holder(), |note| note.has_fixed_name)
}

/// Returns whether `unique` is `given` with a random suffix. A long name is cut to fit.
fn is_made_from(unique: &Holder, given: &Holder, client: &Client) -> bool {
    let stem = |name: &Holder| {
        name.as_str()
            .rsplit_once(':')
            .map(|(stem, _)| stem.to_owned())
    };
    stem(unique) == stem(&client.unique_holder(Some(given)))
}

/// The default name for all commands of one shell or script, with the process id of the parent.
fn shell_holder() -> Holder {
    let pid = match parent_id() {
        // The parent is outside the container, as in `docker exec`. All such commands would have one name.
        0 => std::process::id(),
        parent => parent,
    };
    process_holder(pid, Process::new(pid).fingerprint().into())
}
