//! Why the attempts of a call have failed, for its error.
//!
//! The last failure is often the least useful one. If two nodes report that they have no leader and the third cannot be
//! reached, the error should say that there is no leader. So the most specific cause wins, as long as it is recent.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::base::address::Address;
use crate::base::error::Cause;

/// A node that is silent for this long is slow, and its earlier refusal of a TLS connection no longer counts.
pub(super) const REFUSAL_TIME_MAX: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct Causes {
    /// The cause to report, and the round in which it happened. A less specific cause replaces it only two rounds
    /// later, or if that failure ends the call. It is `None` only until the first cause is recorded.
    reported: Option<(u32, Cause)>,
    /// The nodes whose last answer was to refuse a TLS connection. Each value is a [`Cause::TlsFailed`] of its key.
    tls_refusals: BTreeMap<Address, Cause>,
}

impl Causes {
    pub(super) fn reported(&self) -> Option<&Cause> {
        self.reported.as_ref().map(|(_, cause)| cause)
    }

    /// Records `cause`, unless a more specific one from this `round` or the previous one is known.
    pub(super) fn record(&mut self, cause: Cause, round: u32) {
        let is_more_specific = |(earlier, previous): &(u32, Cause)| {
            earlier + 1 >= round && previous.weight() > cause.weight()
        };
        if !self.reported.as_ref().is_some_and(is_more_specific) {
            self.reported = Some((round, cause));
        }
    }

    /// Records the failure that ends the call. It replaces every earlier cause.
    pub(super) fn record_final(&mut self, cause: Cause, round: u32) {
        self.reported = Some((round, cause));
    }

    /// Records whether the node at `address`, where an attempt has failed with `cause`, refuses TLS connections.
    pub(super) fn update_tls_refusals(&mut self, address: &Address, cause: &Cause) {
        match cause {
            Cause::TlsFailed { .. } => {
                self.tls_refusals.insert(address.clone(), cause.clone());
            }
            // The deadline of the call may have cut the attempt short.
            Cause::NoAnswer { waited, .. } if *waited < REFUSAL_TIME_MAX => {}
            _ => {
                self.tls_refusals.remove(address);
            }
        }
    }

    pub(super) fn refuses_tls(&self, node: &Address) -> bool {
        self.tls_refusals.contains_key(node)
    }

    /// Returns why no TLS connection is possible, if that applies to most nodes: the `endpoints`, and the other
    /// `members`. The fault of a minority is no reason to give up: the others may return.
    pub(super) fn tls_refusal(&self, endpoints: &[Address], members: &[Address]) -> Option<Cause> {
        let refusal = |node: &Address| self.tls_refusals.get(node);
        let count = |nodes: &[Address]| nodes.iter().filter_map(refusal).count();
        let of_all = count(endpoints) + count(members) > endpoints.len().midpoint(members.len());
        // The client may be unable to reach the addresses that the members advertise.
        let of_endpoints = endpoints.len() > 2 && count(endpoints) > endpoints.len() / 2;
        // Their certificates may also lack these addresses, so the members alone prove nothing.
        let cause = endpoints.iter().find_map(refusal)?;
        (of_all || of_endpoints).then(|| cause.clone())
    }
}
