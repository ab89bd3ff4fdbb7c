//! Why the attempts of a call have failed.

use super::Attempts;
use crate::base::address::Address;
use crate::base::error::Cause;

impl Attempts {
    /// Records `cause` for the error of this call, unless a more specific cause from this round or the
    /// previous one is known. A node that gives a reason says more than a node that cannot be reached.
    pub(crate) fn record_cause(&mut self, cause: Cause) {
        let is_more_specific = |(round, previous): &(u32, Cause)| {
            round + 1 >= self.rounds && previous.weight() > cause.weight()
        };
        if !self.cause.as_ref().is_some_and(is_more_specific) {
            self.cause = Some((self.rounds, cause));
        }
    }

    /// Returns why no TLS connection is possible, if that applies to most nodes: the `endpoints`, and the other
    /// `members`. The fault of a minority is no reason to give up: the others may return.
    pub(crate) fn tls_refusal(&self, endpoints: &[Address], members: &[Address]) -> Option<Cause> {
        let refusal = |node: &Address| self.tls_refusals.get(node);
        let count = |nodes: &[Address]| nodes.iter().filter_map(refusal).count();
        let of_all = count(endpoints) + count(members) > endpoints.len().midpoint(members.len());
        // The client may be unable to reach the addresses that the members advertise.
        let of_endpoints = endpoints.len() > 2 && count(endpoints) > endpoints.len() / 2;
        // Their certificates may also lack these addresses, so the members alone prove nothing.
        let cause = endpoints.iter().find_map(refusal)?;
        (of_all || of_endpoints).then(|| cause.clone())
    }

    pub(crate) fn has_cause(&self) -> bool {
        self.cause.is_some()
    }
}
