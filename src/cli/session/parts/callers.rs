//! The table of who works and who waits, which is the same for a semaphore and a shared lock.

use fencepost::{LiveGrant, Waiter};
use fencepost_core::resource::{Holder, ResourceName};

use super::Kind;

pub(crate) struct CallerTable<'a> {
    pub(crate) kind: Kind,
    pub(crate) name: &'a ResourceName,
    /// The callers with a grant, and then the queued ones.
    pub(crate) rows: Vec<CallerRow<'a>>,
}

pub(crate) struct CallerRow<'a> {
    pub(crate) state: CallerState,
    /// What follows `NAME/` in the resource, such as `slots/3`. A shared caller without a slot has only `shared`.
    pub(crate) part: &'a str,
    /// The time since the grant, or since the caller joined the queue.
    pub(crate) age_ms: u64,
    pub(crate) grant: Option<&'a LiveGrant>,
    pub(crate) holder: &'a Holder,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallerState {
    Working,
    /// Only its minimum hold remains.
    Finished,
    /// It has a grant, but may not work yet.
    Waiting,
    /// It has no grant.
    Queued,
}

impl CallerState {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Working => "working",
            Self::Finished => "finished",
            Self::Waiting => "waiting",
            Self::Queued => "queued",
        }
    }
}

impl<'a> CallerRow<'a> {
    /// `grant` is that of a part of `name`.
    pub(super) fn granted(
        name: &ResourceName,
        grant: &'a LiveGrant,
        is_waiting: bool,
        now_unix_ms: u64,
    ) -> Self {
        let resource = grant.resource.as_str();
        let part = resource.strip_prefix(&format!("{name}/"));
        Self {
            state: match (is_waiting, grant.is_finished) {
                (true, _) => CallerState::Waiting,
                (false, true) => CallerState::Finished,
                (false, false) => CallerState::Working,
            },
            part: part.unwrap_or(resource),
            age_ms: now_unix_ms.saturating_sub(grant.granted_at_unix_ms),
            grant: Some(grant),
            holder: &grant.holder,
        }
    }

    pub(super) fn queued(part: &'a str, waiter: &'a Waiter, now_unix_ms: u64) -> Self {
        Self {
            state: CallerState::Queued,
            part,
            age_ms: now_unix_ms.saturating_sub(waiter.queued_at_unix_ms),
            grant: None,
            holder: &waiter.holder,
        }
    }
}
