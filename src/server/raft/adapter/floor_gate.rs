//! Whether this leader may issue tokens yet.
//!
//! A new leader first raises the token floor (see `proposals::token_floor`). Commands that can issue a token wait until the
//! floor is in the log before them. They do not wait until it is committed, because they cannot be committed without it.

use fencepost_issuer::Command;
use tokio::sync::watch;

/// Whether the leader may issue tokens. Clones share it.
#[derive(Clone, Default)]
pub(in crate::raft) struct FloorGate(watch::Sender<FloorState>);

#[derive(Debug, Default)]
pub(in crate::raft) struct FloorState {
    /// The last term in which tokens may be issued.
    pub(in crate::raft) term: u64,
    /// Why the first leader of a new cluster issues no tokens.
    pub(in crate::raft) obstacle: Option<String>,
    /// Whether this leader's clock differs from those of a majority, or is too far in the future for the tokens to follow.
    pub(super) is_clock_wrong: bool,
    /// What this leader's last comparison of the clocks has found, for the status.
    warnings: Vec<String>,
}

impl FloorGate {
    /// Allows commands that issue tokens in `term`. The log calls this for each floor that is appended.
    pub(in crate::raft) fn open(&self, term: u64) {
        self.0.send_if_modified(|state| {
            let is_new = term > state.term;
            if is_new {
                state.term = term;
                state.obstacle = None;
            }
            is_new
        });
    }

    pub(in crate::raft) fn subscribe(&self) -> watch::Receiver<FloorState> {
        self.0.subscribe()
    }

    /// The last term in which tokens may be issued.
    pub(in crate::raft) fn term(&self) -> u64 {
        self.0.borrow().term
    }

    pub(in crate::raft) fn obstacle(&self) -> Option<String> {
        self.0.borrow().obstacle.clone()
    }

    pub(in crate::raft) fn is_clock_wrong(&self) -> bool {
        self.0.borrow().is_clock_wrong
    }

    pub(in crate::raft) fn warnings(&self) -> Vec<String> {
        self.0.borrow().warnings.clone()
    }

    /// Does not wake the commands that wait for the floor.
    pub(in crate::raft) fn set_warnings(&self, warnings: Vec<String>) {
        self.0.send_if_modified(|state| {
            state.warnings = warnings;
            false
        });
    }

    /// Records the result of a comparison. Returns whether the leader's clock was right before and is wrong now.
    pub(in crate::raft) fn set_clock(&self, is_wrong: bool, obstacle: Option<String>) -> bool {
        let mut is_news = false;
        self.0.send_if_modified(|state| {
            is_news = is_wrong && !state.is_clock_wrong;
            let is_modified = state.obstacle != obstacle;
            state.is_clock_wrong = is_wrong;
            state.obstacle = obstacle;
            is_modified
        });
        is_news
    }
}

/// Whether a command must follow the floor in the log. An entry that ends a grant can issue a token to a waiter.
pub(in crate::raft) fn needs_floor(command: &Command) -> bool {
    match command {
        Command::Renew(_) | Command::RaiseLevel(_) | Command::Admit(_) => false,
        Command::Acquire(_)
        | Command::Release(_)
        | Command::Expire(_)
        | Command::Revoke(_)
        | Command::BeginRevocation(_)
        | Command::Finish(_)
        | Command::RaiseFloor(_)
        | Command::Withdraw(_)
        | Command::Promote(_) => true,
    }
}
