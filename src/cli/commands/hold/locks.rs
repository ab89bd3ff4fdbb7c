//! The locks under which the command runs: one, or several that count as lost when any of them is.

use std::{
    cmp::Reverse,
    io,
    process::{self, Child, Command},
    time::Duration,
};

use fencepost::{BootInstant, HeldLock, LockLost};
use fencepost_core::{limits::ISSUER_NAME_CHARS_MAX, resource::ResourceName, sequencer::Sequencer};
use futures_util::future::select_all;
use serde_json::{Value, json};

use crate::output::console;
use crate::session::outer_hold::{
    self, ALL_VARIABLE, HOLD_VARIABLE, SEQUENCER_VARIABLE, SEVERAL_VARIABLE,
};
use crate::text::shell::quote;

const SINGLE_VARIABLES: [&str; 4] = [
    "FENCEPOST_RESOURCE",
    "FENCEPOST_TOKEN",
    "FENCEPOST_ISSUER",
    SEQUENCER_VARIABLE,
];

/// Linux starts no program with a longer variable (`MAX_ARG_STRLEN`).
pub(super) const VARIABLE_BYTES_MAX: usize = 128 << 10;

/// Replaces a list that would lack a lease. It is neither JSON nor empty, so a script fails instead of omitting a fence.
const INCOMPLETE: &str = "incomplete";

pub(super) enum Locks {
    Single(HeldLock),
    /// Sorted by resource, and not empty. It has one lock if all names were the same.
    Several(Vec<HeldLock>),
    /// The exclusive side of a shared lock, with its token for the marks of both sides.
    Exclusive(HeldLock, Vec<Sequencer>),
}

impl Locks {
    pub(super) fn all(&self) -> &[HeldLock] {
        match self {
            Self::Single(lock) | Self::Exclusive(lock, _) => std::slice::from_ref(lock),
            Self::Several(locks) => locks,
        }
    }

    pub(super) fn into_vec(self) -> Vec<HeldLock> {
        match self {
            Self::Single(lock) | Self::Exclusive(lock, _) => vec![lock],
            Self::Several(locks) => locks,
        }
    }

    /// The resources, as a list for messages.
    pub(super) fn names(&self) -> String {
        let quoted = |lock: &HeldLock| quote(lock.resource().as_str());
        let names: Vec<_> = self.all().iter().map(quoted).collect();
        names.join(", ")
    }

    fn sequencers(&self) -> Vec<Sequencer> {
        match self {
            Self::Exclusive(_, sequencers) => sequencers.clone(),
            _ => Vec::from_iter(self.all().iter().map(|lock| lock.sequencer().clone())),
        }
    }

    /// Puts the tokens into the environment of `command`. They replace those of an outer `hold`.
    pub(super) fn export(&self, command: &mut Command) {
        match self {
            Self::Single(lock) => {
                let sequencer = lock.sequencer();
                let values = [
                    sequencer.resource.as_str().to_owned(),
                    sequencer.token.to_string(),
                    sequencer.issuer.as_str().to_owned(),
                    sequencer_json(sequencer).to_string(),
                ];
                command.envs(SINGLE_VARIABLES.into_iter().zip(values));
                command.env_remove(SEVERAL_VARIABLE);
            }
            Self::Several(_) | Self::Exclusive(..) => export_several(&self.sequencers(), command),
        }
        command.env(HOLD_VARIABLE, process::id().to_string());
        if let Err(reason) = self.export_all(command) {
            export_incomplete(&reason, command);
        }
    }

    /// Puts these leases and all enclosing ones into the environment of `command`. An error says why that is not possible.
    fn export_all(&self, command: &mut Command) -> Result<(), String> {
        let mut leases = outer_hold::all_leases().map_err(|variable| {
            format!("the inherited {variable} is not a valid list of leases")
        })?;
        leases.extend(self.sequencers());
        // Transactions lock marks in the order of the names. If a resource has two tokens, the older lease has ended, and
        // its fence fails after that of the newer one.
        leases.sort_by_cached_key(|lease| {
            let issuer = lease.issuer.as_str().to_owned();
            (lease.resource.clone(), Reverse(lease.token), issuer)
        });
        leases.dedup();
        let list = Value::from_iter(leases.iter().map(sequencer_json)).to_string();
        if format!("{ALL_VARIABLE}={list}\0").len() > VARIABLE_BYTES_MAX {
            return Err("the leases exceed the limit of 128 KiB for a variable".to_owned());
        }
        command.env(ALL_VARIABLE, list);
        Ok(())
    }

    pub(super) fn are_held(&self) -> bool {
        self.all().iter().all(|lock| lock.check().is_ok())
    }

    /// The lock with the earliest deadline, or a lost one.
    pub(super) fn first_to_end(&self) -> &HeldLock {
        let first = self.all().iter().min_by_key(|lock| lock.safe_until());
        first.expect("a command has at least one lock")
    }

    /// Waits until the earliest deadline differs from `known`, and returns it. It is `None` if a lock is lost.
    pub(super) async fn deadline_changed(&self, known: Option<BootInstant>) -> Option<BootInstant> {
        loop {
            let deadlines: Vec<_> = self.all().iter().map(HeldLock::safe_until).collect();
            let earliest = deadlines.iter().copied().min().flatten();
            if earliest != known {
                return earliest;
            }
            let locks = self.all().iter().zip(deadlines);
            select_all(locks.map(|(lock, until)| Box::pin(lock.safe_until_changed(until)))).await;
        }
    }

    /// Completes when any lock is lost.
    pub(super) async fn lost(&self) -> LockLost {
        let losses = self.all().iter().map(|lock| Box::pin(lock.lost()));
        select_all(losses).await.0
    }

    /// Waits until less than `remaining` of any lease is left, and returns its lock.
    pub(super) async fn running_out(&self, remaining: Duration) -> &HeldLock {
        let locks = self.all().iter();
        let waits = locks.map(|lock| Box::pin(lock.running_out(remaining)));
        &self.all()[select_all(waits).await.1]
    }
}

/// Starts a process that has the variables of the locks. The list of all leases never keeps it from starting.
pub(super) fn spawn(command: &mut Command) -> io::Result<Child> {
    match command.spawn() {
        // The system also limits the arguments and the variables together.
        Err(error) if error.kind() == io::ErrorKind::ArgumentListTooLong => {
            let reason = "the arguments and the environment leave no room for the leases";
            export_incomplete(reason, command);
            command.spawn()
        }
        result => result,
    }
}

/// Marks the list of all leases as unusable, and warns of that. The command may not need the list, so it still starts.
fn export_incomplete(reason: &str, command: &mut Command) {
    command.env(ALL_VARIABLE, INCOMPLETE);
    let _ = console::warn([format!(
        "{ALL_VARIABLE} is set to `{INCOMPLETE}`, because {reason}\n  \
         The command runs, but a script that fences with this variable will fail."
    )]);
}

fn export_several(sequencers: &[Sequencer], command: &mut Command) {
    let sequencers: Value = sequencers.iter().map(sequencer_json).collect();
    command.env(SEVERAL_VARIABLE, sequencers.to_string());
    for name in SINGLE_VARIABLES {
        command.env_remove(name);
    }
}

/// The size of the variable for `resources` in the environment. Before the first call, the token and the issuer are
/// unknown, so this assumes the longest token, and the longest issuer in ASCII.
pub(super) fn variable_bytes(resources: &[ResourceName]) -> usize {
    let (issuer, token) = ("i".repeat(ISSUER_NAME_CHARS_MAX), i64::MAX.to_string());
    let entry =
        |name: &ResourceName| json!({"issuer": issuer, "resource": name.as_str(), "token": token});
    let sequencers: Value = resources.iter().map(entry).collect();
    format!("{SEVERAL_VARIABLE}={sequencers}\0").len()
}

fn sequencer_json(sequencer: &Sequencer) -> Value {
    json!({
        "issuer": sequencer.issuer.as_str(),
        "resource": sequencer.resource.as_str(),
        "token": sequencer.token.to_string(),
    })
}
