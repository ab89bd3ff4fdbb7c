//! [`Monitor`]: mode, counters and highest tokens, shared by guards and request layers.

use std::{
    collections::BTreeMap,
    error::Error,
    fmt,
    str::FromStr,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use tokio::sync::watch;
use tracing::{error, info, warn};

use crate::{
    resource::{IssuerName, ResourceName},
    sequencer::Sequencer,
    token::TokenValue,
};

use super::counts::{Counters, Counts, Kind};
use crate::guard::{Foreign, Refusal, TokenProblem};

/// The maximum number of issuers whose highest token is stored. A guard with a configured issuer sees only
/// one.
const ISSUERS_MAX: usize = 16;

/// Whether a guard rejects invalid tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Count and log them, but allow them. This protects nothing.
    Observe,
    /// Reject them.
    Enforce,
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Observe => "observe",
            Self::Enforce => "enforce",
        })
    }
}

/// Text that is not a mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a guard's mode is \"observe\" or \"enforce\"")]
pub struct ModeError;

impl FromStr for Mode {
    type Err = ModeError;

    fn from_str(text: &str) -> Result<Self, ModeError> {
        match text {
            "observe" => Ok(Self::Observe),
            "enforce" => Ok(Self::Enforce),
            _ => Err(ModeError),
        }
    }
}

/// The mode, counters and highest tokens of one or more guards. Share it in an `Arc`.
#[derive(Debug)]
pub struct Monitor {
    name: String,
    enforcing: AtomicBool,
    counters: Counters,
    highest: Mutex<BTreeMap<IssuerName, TokenValue>>,
    feedback: watch::Sender<Option<Sequencer>>,
}

impl Monitor {
    /// Creates a monitor. Logs and metrics use the name, such as that of the service.
    #[must_use]
    pub fn new(name: impl Into<String>, mode: Mode) -> Self {
        Self {
            name: name.into(),
            enforcing: AtomicBool::new(mode == Mode::Enforce),
            counters: Counters::default(),
            highest: Mutex::default(),
            feedback: watch::Sender::new(None),
        }
    }

    /// Returns the name in logs and metrics.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the current mode.
    #[must_use]
    pub fn mode(&self) -> Mode {
        match self.enforcing.load(Ordering::Relaxed) {
            true => Mode::Enforce,
            false => Mode::Observe,
        }
    }

    /// Changes the mode. Calls in progress use either mode.
    pub fn set_mode(&self, mode: Mode) {
        let enforce = mode == Mode::Enforce;
        if self.enforcing.swap(enforce, Ordering::Relaxed) != enforce {
            info!(guard = self.name, %mode, "the guard's mode changed");
        }
    }

    /// Returns the counts. Each is exact, but they are not read at one instant.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.counters.read()
    }

    /// Returns the highest admitted token of each issuer, over all resources.
    #[must_use]
    pub fn highest(&self) -> BTreeMap<IssuerName, TokenValue> {
        let highest = self.highest.lock();
        highest.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns a channel with the highest admitted sequencer, `None` before the first. A task reads it,
    /// reports the token to the issuer, and passes the response to [`Monitor::record_ahead`].
    ///
    /// The channel holds only the newest value, so a slow reader delays no write. Tokens of one issuer are
    /// ordered across resources. With several issuers, use one monitor for each.
    #[must_use]
    pub fn feedback(&self) -> watch::Receiver<Option<Sequencer>> {
        self.feedback.subscribe()
    }

    /// Records that the issuer has never issued this token; `last_token` is the last one that it has. Counts
    /// it and logs an error with the remedy: an operator must act before the issuer reaches this token.
    pub fn record_ahead(&self, sequencer: &Sequencer, last_token: Option<TokenValue>) {
        self.counters.add(Kind::Ahead);
        error!(
            guard = self.name,
            issuer = %sequencer.issuer,
            resource = %sequencer.resource,
            token = sequencer.token.get(),
            last_token = last_token.map_or(0, TokenValue::get),
            "a token was admitted that its issuer never issued: the issuer lost grants, in a restore \
             perhaps, and may issue their tokens again; run `fencepost raise-floor` with \
             the highest token of all guards"
        );
    }

    /// Counts and logs a call without a token, and returns the mode that decides about it. Code that has the
    /// [`Guard`](crate::guard::Guard) calls its `allows_unfenced` instead, which ends here.
    pub fn record_missing(&self, resource: Option<&ResourceName>) -> Mode {
        let resource = resource.map_or("", ResourceName::as_str);
        self.record_unfenced(Kind::Missing, &format_args!("no token"), resource)
    }

    pub(super) fn allows_unfenced(&self, problem: &TokenProblem) -> bool {
        let mode = match problem {
            TokenProblem::Missing => self.record_missing(None),
            TokenProblem::Invalid => {
                self.record_unfenced(Kind::Invalid, &format_args!("unreadable token"), "")
            }
            TokenProblem::Foreign(foreign) => self.record_unfenced(Kind::Foreign, foreign, ""),
        };
        mode == Mode::Observe
    }

    fn record_unfenced(&self, kind: Kind, why: &dyn fmt::Display, resource: &str) -> Mode {
        self.counters.add(kind);
        let mode = self.count_rejection();
        warn!(guard = self.name, %mode, %why, resource, "the call has no valid token");
        mode
    }

    pub(super) fn record_admitted(&self, sequencer: &Sequencer) {
        self.counters.add(Kind::Admitted);
        let mut highest = self.highest.lock().unwrap_or_else(PoisonError::into_inner);
        let issuers = highest.len();
        match highest.get_mut(&sequencer.issuer) {
            Some(token) if *token >= sequencer.token => return,
            Some(token) => *token = sequencer.token,
            None if issuers >= ISSUERS_MAX => return,
            None => {
                highest.insert(sequencer.issuer.clone(), sequencer.token);
            }
        }
        // Sent under the lock, so that values in the channel increase.
        self.feedback.send_replace(Some(sequencer.clone()));
    }

    /// Counts and logs a refusal, and returns the mode that decides about the call.
    pub(super) fn record_refusal(&self, sequencer: &Sequencer, refusal: &Refusal) -> Mode {
        match refusal {
            Refusal::Stale { required, .. } => self.record_stale(sequencer, *required),
            Refusal::Foreign(foreign) => self.record_foreign(sequencer, foreign),
        }
    }

    fn record_stale(&self, sequencer: &Sequencer, required: TokenValue) -> Mode {
        self.counters.add(Kind::Stale);
        let mode = self.count_rejection();
        warn!(
            guard = self.name,
            %mode,
            issuer = %sequencer.issuer,
            resource = %sequencer.resource,
            token = sequencer.token.get(),
            required = required.get(),
            "the token is stale"
        );
        mode
    }

    fn record_foreign(&self, sequencer: &Sequencer, foreign: &Foreign) -> Mode {
        self.counters.add(Kind::Foreign);
        let mode = self.count_rejection();
        warn!(
            guard = self.name,
            %mode,
            issuer = %sequencer.issuer,
            resource = %sequencer.resource,
            token = sequencer.token.get(),
            why = %foreign,
            "the token is foreign"
        );
        mode
    }

    /// Counts an error that the caller receives and logs.
    pub(super) fn record_error(&self) {
        self.counters.add(Kind::Errors);
    }

    /// Counts and logs an error that the caller does not receive.
    pub(super) fn record_ignored_error(
        &self,
        sequencer: &Sequencer,
        error: &(dyn Error + 'static),
    ) {
        self.counters.add(Kind::Errors);
        self.counters.add(Kind::Overlooked);
        warn!(
            guard = self.name,
            resource = %sequencer.resource,
            token = sequencer.token.get(),
            error,
            "the guard failed in observe mode, and the call was allowed"
        );
    }

    /// Returns the mode that decides about a call that the rules reject, and counts the call if it is
    /// allowed.
    fn count_rejection(&self) -> Mode {
        let mode = self.mode();
        if mode == Mode::Observe {
            self.counters.add(Kind::Overlooked);
        }
        mode
    }
}
