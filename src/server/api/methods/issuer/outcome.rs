//! Converts the outcomes of an Acquire to responses.

use fencepost_core::{
    grant::{AskedAt, Ttl},
    token::Token,
};
use fencepost_issuer::{AcquireOutcome, CurrentHolder, LimitScope, LogId, Replica};
use fencepost_proto::{
    failure::{Effect, Failure, Reason},
    v1::{self, acquire_response::Outcome as Wire},
};

use crate::{api::methods::Backend, clock};

pub(super) fn forgotten_request() -> Failure {
    Failure::new(
        Reason::TooOld,
        "this request id may have been forgotten, so its outcome is unknown: retry with a new one, \
         which supersedes the old grant if there is one",
    )
}

/// Nothing was stored, for one of three reasons. Only the first means that the request came late. An
/// `asked_at` that this cluster never returned is the caller's mistake, and a new id does not fix it.
pub(super) fn too_old(backend: &Backend, asked_at: Option<AskedAt>, at: LogId) -> Failure {
    let Some(asked_at) = asked_at else {
        return forgotten_request();
    };
    let ours = backend
        .node
        .read_applied(|replica| replica.machine().cluster());
    if ours.is_some_and(|ours| ours != asked_at.cluster) {
        return Failure::new(
            Reason::TooOld,
            "asked_at names another cluster, so the outcome of this request id is unknown: retry \
             with a new one, and with asked_at from a response of this cluster",
        );
    }
    if asked_at.applied < at.index {
        return forgotten_request();
    }
    let mut failure = Failure::invalid(
        "asked_at.applied_index",
        format!(
            "is {}, but this cluster has applied only {}: take it from one of its responses",
            asked_at.applied, at.index
        ),
    );
    failure.effect = Effect::Unknown;
    failure
}

fn acquire_failure(outcome: &AcquireOutcome) -> Failure {
    let limit_failure = |what: String| Failure::new(Reason::Limit, what);
    match outcome {
        AcquireOutcome::TooOld => forgotten_request(),
        AcquireOutcome::ParametersDiffer => Failure::new(
            Reason::RequestIdReused,
            "this request id was used before with another ttl_ms or wait_ms: send a retry unchanged, and \
             use a new id for a new request",
        ),
        AcquireOutcome::TooManyGrants { limit, .. } => limit_failure(format!(
            "the cluster has {limit} live grants, its limit: retry when some have ended"
        )),
        AcquireOutcome::TooManyBytes { limit, .. } => limit_failure(format!(
            "live grants and waiters may take {limit} bytes of memory, names included, and this \
             request does not fit: release some grants, or use shorter names"
        )),
        AcquireOutcome::TooManyGrantsOfHolder { limit, .. } => limit_failure(format!(
            "the holder has {limit} grants and waiting requests, the limit for one holder: release some"
        )),
        AcquireOutcome::TooManyWaiters {
            limit, scope: of, ..
        } => limit_failure(match of {
            LimitScope::Cluster => {
                format!("the cluster has {limit} waiters, its limit: retry later")
            }
            LimitScope::Resource => {
                format!("the resource has {limit} waiters, the limit for one resource: retry later")
            }
            LimitScope::Holder => {
                format!("the holder waits for {limit} resources, the limit for one holder")
            }
        }),
        AcquireOutcome::Queued { .. } => Failure::new(
            Reason::UnknownOutcome,
            "the request waits in the queue and has no outcome yet",
        ),
        AcquireOutcome::Granted { .. }
        | AcquireOutcome::Held { .. }
        | AcquireOutcome::Left { .. }
        | AcquireOutcome::Ended { .. } => Failure::new(
            Reason::UnknownOutcome,
            format!("unexpected outcome `{}` of an acquire", outcome.name()),
        ),
    }
}

impl Backend {
    /// Converts an outcome. A request that waits has none yet.
    pub(super) fn acquire_outcome(
        &self,
        outcome: AcquireOutcome,
        stamped_at_ms: u64,
    ) -> Result<Wire, Failure> {
        Ok(match outcome {
            AcquireOutcome::Granted {
                token,
                lease,
                replayed,
                after_wait,
            } => Wire::Granted(v1::Granted {
                after_wait,
                ..self.new_grant(token, lease, replayed, stamped_at_ms)
            }),
            AcquireOutcome::Held {
                by,
                queue,
                replayed,
            } => {
                self.counters.held_refusals.inc();
                Wire::Held(v1::Held {
                    queue,
                    ..self.held_message(by, replayed)
                })
            }
            AcquireOutcome::Left { how } => Wire::Left(v1::Left {
                how: v1::LeftHow::from(how).into(),
            }),
            AcquireOutcome::Ended { token, how } => {
                self.counters.ended_refusals.inc();
                Wire::Ended(v1::Ended {
                    token: Some(token.into()),
                    how: v1::EndedHow::from(how).into(),
                })
            }
            other => return Err(acquire_failure(&other)),
        })
    }

    pub(in crate::api::methods) fn new_grant(
        &self,
        token: Token,
        lease: Ttl,
        replayed: bool,
        stamped_at_ms: u64,
    ) -> v1::Granted {
        let granted_at = if replayed {
            self.granted_at_ms(token)
        } else {
            self.node.metrics().grants.inc();
            stamped_at_ms
        };
        v1::Granted {
            token: Some(token.into()),
            lease_ms: lease.as_ms(),
            after_wait: false,
            replayed,
            granted_at_unix_ms: granted_at,
            uncommitted: false,
        }
    }

    pub(in crate::api::methods) fn existing_grant(&self, token: Token) -> v1::Granted {
        let known = |replica: &Replica| {
            let grant = replica.machine().grant(token.value())?;
            Some(v1::Granted {
                lease_ms: grant.lease().as_ms(),
                after_wait: grant.after_wait,
                granted_at_unix_ms: grant.granted_at_ms,
                ..v1::Granted::default()
            })
        };
        v1::Granted {
            token: Some(token.into()),
            replayed: true,
            ..self.node.read_applied(known).flatten().unwrap_or_default()
        }
    }

    /// For display only; 0 if the grant has ended.
    pub(super) fn granted_at_ms(&self, token: Token) -> u64 {
        let known = |replica: &Replica| {
            let grant = replica.machine().grant(token.value());
            grant.map_or(0, |grant| grant.granted_at_ms)
        };
        self.node.read_applied(known).unwrap_or(0)
    }

    fn held_message(&self, by: Option<CurrentHolder>, replayed: bool) -> v1::Held {
        let Some(by) = by else {
            return v1::Held {
                replayed,
                ..v1::Held::default()
            };
        };
        v1::Held {
            holder: by.holder.to_string(),
            token: Some(by.token.into()),
            remaining_ms: self.remaining_ms(by.token),
            queue: 0,
            replayed,
        }
    }

    fn remaining_ms(&self, token: Token) -> u64 {
        let now = clock::now();
        let remaining = |replica: &Replica| {
            let holding = replica.live_grant_by_token(token.value(), now);
            holding.as_ref().map(super::remaining_ms)
        };
        let remaining = self.node.read_applied(remaining).flatten();
        remaining.unwrap_or_default()
    }
}
