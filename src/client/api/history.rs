//! Who held a resource: its grants, from the recent events of the leader.

use std::ops::RangeInclusive;

use fencepost_core::grant::EndedHow;
use fencepost_core::limits::LIST_PAGE_MAX;
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::token::Token;
use fencepost_proto::convert;
use fencepost_proto::v1::{self, grant_record::Start};

use super::Client;
use super::convert::{DecodeError, given, next_page, required, revocation};
use crate::base::error::Error;
use crate::base::outcome::Revocation;
use crate::transport::method::History;

/// The grants of one resource. Times are milliseconds since 1970 on the leader's wall clock, for display only.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GrantHistory {
    /// The grants, the newest first.
    pub grants: Vec<GrantRecord>,
    /// Older grants were left out, because the requested number was reached.
    pub more: bool,
    /// The node knows every grant that ended after this time. `None`: every grant since the cluster formed.
    pub complete_since_unix_ms: Option<u64>,
    /// The node whose events these are.
    pub node_id: u64,
    /// The time of the response.
    pub now_unix_ms: u64,
}

/// A grant, from its start to its end.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GrantRecord {
    /// The holder.
    pub holder: Holder,
    /// The token of the grant.
    pub token: Token,
    /// When it was granted.
    pub from: GrantStart,
    /// `None` while the grant is live.
    pub end: Option<GrantEnd>,
    /// Set while the grant is live and its revocation is pending.
    pub pending_revocation: Option<Revocation>,
}

/// When a grant started, in milliseconds since 1970 on the leader's wall clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GrantStart {
    /// At this time.
    At(u64),
    /// Not later than this. The grant is older than the events of the node.
    Before(u64),
}

/// The end of a grant.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GrantEnd {
    /// When it ended, in milliseconds since 1970 on the leader's wall clock.
    pub at_unix_ms: u64,
    /// How it ended.
    pub how: EndedHow,
    /// The operator's reason for a revocation, if given.
    pub reason: Option<String>,
    /// Who has revoked the grant, as in [`Revocation::operator`].
    pub operator: Option<String>,
}

impl Client {
    /// Returns the newest `max` grants of `resource` that had not ended before `since_unix_ms`, including the live one.
    ///
    /// The leader searches the events that it keeps for watches. [`GrantHistory::complete_since_unix_ms`] says how far
    /// back they reach.
    ///
    /// # Errors
    ///
    /// A failed call had no effect.
    pub async fn history(
        &self,
        resource: &ResourceName,
        since_unix_ms: u64,
        max: usize,
    ) -> Result<GrantHistory, Error> {
        self.history_during(resource, since_unix_ms..=u64::MAX, max)
            .await
    }

    /// As [`history`](Self::history), without the grants that are known to have started after `unix_ms`.
    ///
    /// # Errors
    ///
    /// As [`history`](Self::history).
    pub async fn history_during(
        &self,
        resource: &ResourceName,
        unix_ms: RangeInclusive<u64>,
        max: usize,
    ) -> Result<GrantHistory, Error> {
        let (mut grants, mut page_token) = (Vec::new(), String::new());
        loop {
            // One more shows whether any are left out.
            let wanted = (max - grants.len()).saturating_add(1).min(LIST_PAGE_MAX);
            let request = v1::HistoryRequest {
                resource: resource.to_string(),
                page_size: u32::try_from(wanted).unwrap_or(u32::MAX),
                page_token,
                since_unix_ms: *unix_ms.start(),
                // In the protocol, 0 means no limit.
                until_unix_ms: (*unix_ms.end()).max(1),
            };
            let (mut page, next) = self.call::<History, _>(request, decode_page).await?;
            grants.append(&mut page.grants);
            let more = grants.len() > max;
            match next {
                Some(next) if !more => page_token = next,
                _ => {
                    grants.truncate(max);
                    return Ok(GrantHistory {
                        grants,
                        more,
                        ..page
                    });
                }
            }
        }
    }
}

fn decode_page(wire: v1::HistoryResponse) -> Result<(GrantHistory, Option<String>), DecodeError> {
    let grants = wire.grants.into_iter().map(record);
    let page = GrantHistory {
        grants: grants.collect::<Result<_, _>>()?,
        more: false,
        complete_since_unix_ms: Some(wire.complete_since_unix_ms).filter(|since| *since > 0),
        node_id: wire.source_node_id,
        now_unix_ms: wire.now_unix_ms,
    };
    Ok((page, next_page(wire.next_page_token)))
}

fn record(wire: v1::GrantRecord) -> Result<GrantRecord, DecodeError> {
    Ok(GrantRecord {
        holder: Holder::new(wire.holder)?,
        token: convert::token(wire.token)?,
        from: match required(wire.start, "start")? {
            Start::GrantedAtUnixMs(at) => GrantStart::At(at),
            Start::GrantedBeforeUnixMs(at) => GrantStart::Before(at),
        },
        end: wire.end.map(end).transpose()?,
        pending_revocation: wire.pending_revocation.map(revocation),
    })
}

fn end(wire: v1::GrantEnd) -> Result<GrantEnd, DecodeError> {
    Ok(GrantEnd {
        at_unix_ms: wire.at_unix_ms,
        how: convert::ended_how(wire.how)?,
        reason: given(wire.reason),
        operator: given(wire.operator),
    })
}
