//! Turns the arguments of a hold into a request of the Rust client, and its error into Python's.

use std::fmt::Display;
use std::pin::Pin;
use std::str::FromStr;
use std::time::Duration;

use fencepost::grant::{LeftHow, Ttl};
use fencepost::resource::{Holder, ResourceName};
use fencepost::{Client, HeldLocks, HoldError, LossReason};
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedStr;

use crate::failure::{Failure, Loss};

pub(crate) fn parse<T: FromStr<Err: Display>>(field: &str, text: &str) -> Result<T, Failure> {
    text.parse().map_err(|error| Failure::invalid(field, error))
}

pub(crate) fn ttl(field: &str, seconds: f64) -> Result<Ttl, Failure> {
    let ms = u64::try_from(Duration::from_secs_f64(seconds).as_millis()).unwrap_or(u64::MAX);
    Ttl::from_ms(ms).map_err(|error| Failure::invalid(field, error))
}

/// The fields of Python's `Target`, which has checked them.
#[derive(FromPyObject)]
pub(crate) struct Target {
    kind: PyBackedStr,
    /// Only a group has more than one.
    names: Vec<PyBackedStr>,
    slots: u32,
    ticket: PyBackedStr,
}

/// The fields of Python's `Terms`, which has checked them. Times are in seconds.
#[derive(FromPyObject)]
pub(crate) struct Terms {
    ttl: Option<f64>,
    at_least: Option<f64>,
    at_most: Option<f64>,
    timeout: Option<f64>,
    keep_after_failure: bool,
    owner: Option<String>,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    /// One resource, also that of a ticket.
    Lock,
    Group,
    Semaphore,
    SharedLock,
}

/// What a hold asks for.
pub(crate) struct Subject {
    kind: Kind,
    names: Vec<ResourceName>,
}

pub(crate) struct Request {
    pub(crate) subject: Subject,
    pub(crate) can_queue: bool,
    pub(crate) acquisition: Pin<Box<dyn Future<Output = Result<HeldLocks, Refusal>> + Send>>,
}

/// The error of any kind of hold.
pub(crate) enum Refusal {
    Hold(HoldError),
    Other(Failure),
}

/// The builders of the Rust client have the same methods, but no common trait.
macro_rules! with_options {
    ($request:expr, $terms:expr, $($option:ident),+) => {{
        let mut request = $request;
        $(request = with_options!(@$option request, $terms);)+
        request
    }};
    (@lease $request:ident, $terms:expr) => {{
        if let Some(seconds) = $terms.ttl {
            $request = $request.ttl(ttl("ttl", seconds)?);
        }
        if let Some(seconds) = $terms.at_most {
            $request = $request.at_most(Duration::from_secs_f64(seconds));
        }
        match $terms.timeout {
            Some(seconds) => $request.timeout(Duration::from_secs_f64(seconds)),
            None => $request,
        }
    }};
    // Python reports each failure that it can see, and refuses a minimum where it cannot.
    (@minimum $request:ident, $terms:expr) => {
        match ($terms.at_least.map(|it| ttl("at_least", it)), $terms.keep_after_failure) {
            (None, _) => $request,
            (Some(minimum), true) => $request.at_least(minimum?).keep_after_failure(),
            (Some(minimum), false) => $request.at_least(minimum?).release_on_mark_failed(),
        }
    };
    (@owner $request:ident, $terms:expr) => {
        match &$terms.owner {
            Some(owner) => $request.owner(owner),
            None => $request,
        }
    };
}

impl Request {
    /// An infinite `wait` makes a lock an election.
    pub(crate) fn new(
        client: &Client,
        holder: &Holder,
        target: &Target,
        terms: &Terms,
        wait: f64,
    ) -> Result<Self, Failure> {
        let names = target.names.iter().map(|name| parse("resource", name));
        let names: Vec<ResourceName> = names.collect::<Result<_, _>>()?;
        let name = names
            .first()
            .ok_or_else(|| Failure::invalid("resources", "it is empty"))?;
        let single = |lock| HeldLocks::from_locks(vec![lock]);
        let finite = Duration::try_from_secs_f64(wait);
        let (is_election, wait) = (finite.is_err(), finite.unwrap_or_default());
        let (kind, acquisition) = match &*target.kind {
            "lock" => {
                let hold = client.hold(name).named(holder).wait(wait);
                let hold = with_options!(hold, terms, lease, minimum, owner);
                match is_election {
                    true => (Kind::Lock, boxed(hold.until_held(), single, other)),
                    false => (Kind::Lock, boxed(hold, single, Refusal::Hold)),
                }
            }
            "ticket" => {
                let hold = with_options!(client.resume(&target.ticket), terms, lease, minimum);
                (Kind::Lock, boxed(hold, single, other))
            }
            "slot" => {
                let hold = client
                    .hold_slot(name, target.slots)
                    .named(holder)
                    .wait(wait);
                let hold = with_options!(hold, terms, lease, minimum, owner);
                (Kind::Semaphore, boxed(hold, single, Refusal::Hold))
            }
            "group" => {
                let hold = client.hold_all(&names).named(holder).wait(wait);
                let hold = with_options!(hold, terms, lease, minimum, owner);
                (Kind::Group, boxed(hold, |locks| locks, Refusal::Hold))
            }
            "shared" => {
                let hold = client.hold_shared(name).named(holder).wait(wait);
                let hold = with_options!(hold, terms, lease);
                (Kind::SharedLock, boxed(hold, single, Refusal::Hold))
            }
            "exclusive" => {
                let hold = client.hold_exclusive(name).named(holder).wait(wait);
                let hold = with_options!(hold, terms, lease, minimum);
                let lock = move |held: fencepost::HeldExclusive| single(held.into_parts().0);
                (Kind::SharedLock, boxed(hold, lock, Refusal::Hold))
            }
            kind => return Err(Failure::invalid("kind", kind)),
        };
        let subject = Subject { kind, names };
        Ok(Self {
            subject,
            can_queue: is_election || !wait.is_zero(),
            acquisition,
        })
    }
}

impl Terms {
    /// Returns whether a retry of a stopped job would be skipped if it overtook the release.
    pub(crate) fn frees_retry(&self) -> bool {
        self.at_least.is_some() && !self.keep_after_failure
    }
}

fn boxed<T, E>(
    request: impl IntoFuture<Output = Result<T, E>, IntoFuture: Send + 'static>,
    locks: impl FnOnce(T) -> HeldLocks + Send + 'static,
    refusal: impl FnOnce(E) -> Refusal + Send + 'static,
) -> Pin<Box<dyn Future<Output = Result<HeldLocks, Refusal>> + Send>> {
    let acquisition = request.into_future();
    Box::pin(async move { acquisition.await.map(locks).map_err(refusal) })
}

fn other(error: impl Into<Failure>) -> Refusal {
    Refusal::Other(error.into())
}

impl Subject {
    pub(crate) fn name(&self) -> &ResourceName {
        &self.names[0]
    }

    /// Returns whether the hold may have asked for `resource`.
    pub(crate) fn includes(&self, resource: &ResourceName) -> bool {
        match self.kind {
            Kind::Lock | Kind::Group => self.names.contains(resource),
            Kind::Semaphore | Kind::SharedLock => resource
                .as_str()
                .strip_prefix(self.name().as_str())
                .is_some_and(|rest| rest.starts_with('/')),
        }
    }

    /// Only a lock that is certainly busy becomes `NotAcquiredError`, after which a job may be skipped.
    pub(crate) fn failure(&self, refusal: Refusal) -> Failure {
        let error = match refusal {
            Refusal::Hold(error) => error,
            Refusal::Other(failure) => return failure,
        };
        match &error {
            HoldError::Failed(error) => error.into(),
            HoldError::HeldByOther { resource, by } => {
                self.busy(resource, by.holder.as_ref(), &error)
            }
            HoldError::LeftQueue {
                resource,
                how: LeftHow::WaitedOut,
            } => self.busy(
                resource,
                None,
                format!("{resource} is held by another holder"),
            ),
            HoldError::Ended { resource, .. } if self.kind == Kind::Group => {
                self.busy(resource, None, &error)
            }
            HoldError::Ended { resource, grant } if self.kind == Kind::SharedLock => {
                let reason = LossReason::Ended(grant.how);
                Loss::explained(reason, reason).of(resource)
            }
            _ if error.has_missed_turn() => Failure::temporary(format!(
                "the wait ended in an outage, or while this process was paused: {error}"
            )),
            _ => Failure::temporary(error),
        }
    }

    fn busy(&self, resource: &ResourceName, holder: Option<&Holder>, why: impl Display) -> Failure {
        let name = self.name();
        let (resource, holder, message) = match self.kind {
            Kind::Lock | Kind::Group => (resource, holder, why.to_string()),
            Kind::Semaphore => (name, None, format!("{name} has no free slot")),
            Kind::SharedLock => (name, holder, format!("{name} is busy: {why}")),
        };
        Failure::NotAcquired {
            resource: resource.to_string(),
            holder: holder.map(ToString::to_string),
            message,
        }
    }
}
