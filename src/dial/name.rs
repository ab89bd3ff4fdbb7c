//! What is known about one DNS name, and the threads that look it up.

use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::Duration,
};

use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use crate::now;

/// The least time between the end of a lookup and the start of the next one for the same name.
pub(crate) const LOOKUP_INTERVAL: Duration = Duration::from_millis(500);

/// A connection waits until a lookup is this old before it uses earlier addresses, which may belong to other servers by
/// now. A nearby name server needs less.
const HEAD_START: Duration = Duration::from_millis(20);

/// A lookup that takes longer is named in errors.
const SLOW_LOOKUP: Duration = Duration::from_millis(250);

/// The system's resolver cannot be interrupted, so each lookup that hangs keeps a thread.
const THREADS_MAX: usize = 64;

type Resolver = Box<dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync>;

/// A DNS name with a port.
pub(crate) struct Name {
    address: String,
    resolver: Resolver,
    /// The lookups in progress, of this name and of those that share its limit.
    threads: Arc<AtomicUsize>,
    state: watch::Sender<State>,
}

#[derive(Default)]
struct State {
    /// The last answer, in the order in which to try it.
    addresses: Vec<SocketAddr>,
    answered_at: Option<Instant>,
    /// When the lookup in progress began.
    pending_since: Option<Instant>,
    /// When the last lookup ended, and why if it failed.
    ended_at: Option<Instant>,
    failure: Option<String>,
}

impl Name {
    pub(crate) fn new(address: &str, resolver: Resolver, threads: Arc<AtomicUsize>) -> Arc<Self> {
        Arc::new(Self {
            address: address.to_owned(),
            resolver,
            threads,
            state: watch::Sender::default(),
        })
    }

    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.state.borrow().addresses.clone()
    }

    /// Returns whether DNS had `address` for this name at about `time` or later, and still has it.
    pub(crate) fn confirms(&self, address: SocketAddr, time: Instant) -> bool {
        let state = self.state.borrow();
        let is_recent = |answered_at| answered_at + LOOKUP_INTERVAL >= time;
        state.addresses.contains(&address) && state.answered_at.is_some_and(is_recent)
    }

    pub(crate) fn try_last(&self, address: SocketAddr) {
        // The sort is stable.
        self.state
            .send_modify(|state| state.addresses.sort_by_key(|known| *known == address));
    }

    /// Starts a lookup, unless one is in progress or has just ended.
    pub(crate) fn refresh(self: &Arc<Self>) {
        let now = now();
        let is_due = self.state.send_if_modified(|state| {
            let has_just_ended = state.ended_at.is_some_and(|at| now < at + LOOKUP_INTERVAL);
            let is_due = state.pending_since.is_none() && !has_just_ended;
            if is_due {
                state.pending_since = Some(now);
            }
            is_due
        });
        if is_due && let Err(error) = self.spawn_lookup() {
            self.record(Err(error));
        }
    }

    fn spawn_lookup(self: &Arc<Self>) -> io::Result<()> {
        let (name, slot) = (Arc::clone(self), ThreadSlot::take(&self.threads)?);
        let look_up = move || {
            name.record((name.resolver)(&name.address));
            drop(slot);
        };
        let thread = thread::Builder::new().name("fencepost-dns".to_owned());
        thread.spawn(look_up).map(drop)
    }

    fn record(&self, answer: io::Result<Vec<SocketAddr>>) {
        let now = now();
        self.state.send_modify(|state| {
            (state.pending_since, state.ended_at) = (None, Some(now));
            match answer {
                Ok(mut addresses) if !addresses.is_empty() => {
                    // New addresses come first, and the others keep their order.
                    let rank = |new: &SocketAddr| state.addresses.iter().position(|old| old == new);
                    addresses.sort_by_key(rank);
                    (state.addresses, state.answered_at) = (addresses, Some(now));
                    state.failure = None;
                }
                Ok(_) => state.failure = Some("the name has no address".to_owned()),
                // The name of a pod does not exist while it restarts, so that is no reason to forget an address either.
                Err(error) => state.failure = Some(error.to_string()),
            }
        });
    }

    /// Returns when there are addresses to try. Fails if there are none after `limit`; the lookup then continues.
    pub(crate) async fn wait_for_addresses(self: &Arc<Self>, limit: Duration) -> io::Result<()> {
        self.refresh();
        let mut changes = self.state.subscribe();
        let patience = match &*changes.borrow() {
            State {
                addresses,
                pending_since: Some(since),
                ..
            } if !addresses.is_empty() => (*since + HEAD_START).saturating_duration_since(now()),
            _ => limit,
        };
        if !patience.is_zero() {
            let ended = changes.wait_for(|state| state.pending_since.is_none());
            drop(timeout(patience, ended).await);
        }
        let state = self.state.borrow();
        match state.addresses.is_empty() {
            true => Err(io::Error::other(self.describe(&state))),
            false => Ok(()),
        }
    }

    /// Describes the last lookup if it failed, or the one in progress if it is slow or the first.
    pub(crate) fn problem(&self) -> Option<String> {
        let state = self.state.borrow();
        let is_slow = |since| state.addresses.is_empty() || now() >= since + SLOW_LOOKUP;
        let has_problem = state.failure.is_some() || state.pending_since.is_some_and(is_slow);
        has_problem.then(|| self.describe(&state))
    }

    fn describe(&self, state: &State) -> String {
        let (host, _port) = crate::split_address(&self.address).unwrap_or((&self.address, None));
        let since = state.pending_since.unwrap_or_else(now);
        let waited = now().saturating_duration_since(since).as_millis();
        let problem = match &state.failure {
            Some(failure) => {
                let why = failure.trim_start_matches("failed to lookup address information: ");
                format!("the DNS lookup of {host} failed: {why}")
            }
            None => format!("the DNS lookup of {host} has no answer after {waited} ms"),
        };
        match state.addresses.is_empty() {
            true => problem,
            false => format!("its IP address may be out of date, because {problem}"),
        }
    }
}

struct ThreadSlot(Arc<AtomicUsize>);

impl ThreadSlot {
    fn take(threads: &Arc<AtomicUsize>) -> io::Result<Self> {
        let taken = threads.fetch_add(1, Ordering::Relaxed);
        let slot = Self(Arc::clone(threads));
        match taken < THREADS_MAX {
            true => Ok(slot),
            false => Err(io::Error::other(format!(
                "{THREADS_MAX} other lookups have no answer yet"
            ))),
        }
    }
}

impl Drop for ThreadSlot {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
