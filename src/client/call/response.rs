//! Reads responses: learns the leader and the cluster from each, and decides what a failed attempt means.

use std::sync::atomic::Ordering;
use std::time::Duration;

use fencepost_proto::failure::{Failure, Reason};
use fencepost_proto::v1::ResponseHeader;
use tokio::time::sleep;
use tonic::{Code, Status};

use super::attempts::{AttemptError, RECALL_AGE_MIN};
use super::state::{ClientState, ClusterView};
use crate::base::address::Address;
use crate::base::clock::BootInstant;
use crate::base::error::{Cause, ErrorKind, NextStep, is_outcome_unknown, is_recall, next_step};
use crate::routing::known_cluster::{self, ClusterConflict, HeaderError};
use crate::routing::router::Router;
use crate::transport::credentials::tls::tls_failure;
use crate::transport::failure::{is_connect_error, root_cause};
use crate::transport::pipeline::SILENT;

/// The error of h2 for an answer of HTTP/1.
const HTTP1_AS_FRAME: &str = "frame with invalid size";

/// No node recalls a young call. Repeating such a call at once could become a busy loop.
const EARLY_RECALL_PAUSE: Duration = Duration::from_millis(100);

impl ClientState {
    /// Checks the header of a response and learns the leader from it. Here and below, `sent` is when the attempt began.
    pub(crate) fn check_header(
        &self,
        header: Option<&ResponseHeader>,
        address: &Address,
        sent: BootInstant,
        now: BootInstant,
    ) -> Result<(), AttemptError> {
        let mut view = self.view();
        let ClusterView {
            router,
            cluster,
            conflict,
            conflict_seen_at,
            foreign,
            member_lists,
            ..
        } = &mut *view;
        // The client may remember an address from the time when the name stood for another cluster.
        let chooses_cluster = cluster.is_none() && self.options.cluster.is_none();
        if chooses_cluster && self.connections.may_be_misdirected(address, sent) {
            self.connections.leave(address, sent, now);
            let dns = self.connections.dns_problem(address);
            return Err(unconfirmed_address(address, dns));
        }
        let error =
            match known_cluster::check_header(cluster, self.options.cluster, header, address) {
                Ok(()) => {
                    foreign.remove(address);
                    router.mark_reachable(address);
                    router.end_outage();
                    if let Some(leader) = header.and_then(|header| header.leader.as_ref()) {
                        router.learn_leader(&leader.address, Some(leader.term), now);
                    }
                    return Ok(());
                }
                Err(error) => error,
            };
        let is_misdirected = self.connections.may_be_misdirected(address, sent);
        if is_misdirected || matches!(error, HeaderError::Forming(_)) {
            self.connections.leave(address, sent, now);
        }
        // A response on a connection that was replaced because of another cluster only confirms that conflict.
        let is_old_address =
            (is_misdirected && !foreign.contains(address)) || member_lists.has_left(address);
        let address = address.clone();
        let broken = |detail, next| bad_header(&address, detail, next);
        let other_cluster = |next| broken("the node belongs to another cluster", next);
        Err(match error {
            HeaderError::Forming(why) => {
                router.skip(&address, now);
                AttemptError {
                    cause: Cause::Forming { address, why },
                    outcome_unknown: false,
                    next: NextStep::TryNextNode,
                }
            }
            // Another cluster may have taken over an old IP address of the name, or the address of a member that has left.
            HeaderError::OtherCluster(_) if is_old_address => {
                router.skip(&address, now);
                other_cluster(NextStep::TryNextNode)
            }
            HeaderError::OtherCluster(_) if router.distrust(&address) => {
                other_cluster(NextStep::TryNextNode)
            }
            HeaderError::OtherCluster(other) if self.options.cluster.is_none() => {
                // The next step of the call finds out whether it has replaced the known cluster.
                if conflict.is_none() {
                    *conflict = Some(ClusterConflict::Suspected(other));
                }
                other_cluster(NextStep::TryNextNode)
            }
            HeaderError::OtherCluster(other) => {
                router.skip(&address, now);
                *conflict = Some(ClusterConflict::Certain(other.clone()));
                *conflict_seen_at = Some(now);
                foreign.insert(address.clone());
                self.connections.replace_foreign(&address, now);
                other_cluster(NextStep::Fail(ErrorKind::ClusterMismatch(other)))
            }
            HeaderError::Malformed(detail) => broken(detail, NextStep::Fail(ErrorKind::BadAnswer)),
        })
    }

    pub(crate) fn timed_out(
        &self,
        address: &Address,
        waited: Duration,
        sent: BootInstant,
        now: BootInstant,
    ) -> AttemptError {
        let mut view = self.view();
        if view.slow_nodes.is_excused(address, sent, now) {
            return excused_timeout(address, waited);
        }
        view.router.mark_unreachable(address, now);
        self.record_silence(&mut view.router, address, now);
        drop(view);
        let cause = match self.connections.missing_address(address) {
            Some(detail) => Cause::Unreachable {
                address: address.clone(),
                detail,
            },
            None => Cause::NoAnswer {
                address: address.clone(),
                waited,
            },
        };
        self.connections.leave(address, sent, now);
        AttemptError {
            cause,
            outcome_unknown: true,
            next: NextStep::TryNextNode,
        }
    }

    fn record_silence(&self, router: &mut Router, address: &Address, now: BootInstant) {
        for suspect in router.suspects_after_silence(address) {
            self.connections.replace_if_idle(&suspect, now);
        }
    }

    /// Reads a status that is not OK, and learns the leader if it names one.
    pub(crate) async fn status_error(
        &self,
        status: &Status,
        address: &Address,
        sent: BootInstant,
        now: BootInstant,
    ) -> AttemptError {
        self.connections.reread_refused_token(status, sent).await;
        let mut error = self.read_status(status, address, sent, now);
        if matches!(error.next, NextStep::Recalled) && now.since(sent) < RECALL_AGE_MIN / 2 {
            Box::pin(sleep(EARLY_RECALL_PAUSE)).await;
        }
        let mut view = self.view();
        // A refusal has no header that would show whether a stranger has sent it.
        if matches!(error.next, NextStep::Fail(_)) && view.member_lists.has_left(address) {
            view.router.skip(address, now);
            error.next = NextStep::TryNextNode;
        }
        error
    }

    /// Reads a failure that a node has reported.
    fn read_failure(
        &self,
        failure: &Failure,
        address: &Address,
        sent: BootInstant,
        now: BootInstant,
    ) -> AttemptError {
        let mut view = self.view();
        view.router.mark_reachable(address);
        let mut error = node_error(failure, address);
        if is_recall(failure) {
            error.next = NextStep::Recalled;
        } else if failure.deadline && view.slow_nodes.is_excused(address, sent, now) {
            error.next = NextStep::Excused;
        } else if matches!(error.next, NextStep::TryNextNode) {
            view.router.skip(address, now);
            self.connections.leave(address, sent, now);
        }
        if let Some(leader) = &failure.leader {
            view.router.learn_leader(leader, None, now);
        }
        // A wait or a watch can outlast the credentials with which it began.
        if matches!(error.next, NextStep::Fail(ErrorKind::Denied))
            && self.connections.has_newer_credentials(sent)
        {
            error.next = NextStep::TrySameNode;
        }
        error
    }

    fn read_status(
        &self,
        status: &Status,
        address: &Address,
        sent: BootInstant,
        now: BootInstant,
    ) -> AttemptError {
        if let Some(failure) = Failure::from_status(status) {
            return self.read_failure(&failure, address, sent, now);
        }
        let mut view = self.view();
        // A stream may be stuck at a frozen node behind a load balancer, so its operations fail. Other calls stay.
        let progress = &view.slow_nodes.node(address).progress;
        if status.message() == SILENT && progress.is_completing_since(sent, now) {
            return excused_timeout(address, now.since(sent));
        }
        view.router.mark_unreachable(address, now);
        self.connections.leave(address, sent, now);
        let address = address.clone();
        if let Some(why) = tls_failure(status) {
            return AttemptError {
                cause: Cause::TlsFailed { address, why },
                outcome_unknown: false,
                // Later, a certificate is being replaced: another node may accept it, or this one soon.
                next: match self.verified.load(Ordering::Acquire) {
                    true => NextStep::TryNextNode,
                    false => NextStep::Fail(ErrorKind::Misconfigured),
                },
            };
        }
        if is_connect_error(status) {
            let detail = root_cause(status);
            let cause = Cause::Unreachable { address, detail };
            return AttemptError {
                cause,
                outcome_unknown: false,
                next: NextStep::TryNextNode,
            };
        }
        if self.is_wrong_port(status) {
            // It knows none of our calls, so none can have had an effect.
            return AttemptError {
                cause: Cause::WrongPort { address },
                outcome_unknown: false,
                next: NextStep::Fail(ErrorKind::Misconfigured),
            };
        }
        if status.code() == Code::Unimplemented {
            return unsupported(status, &address);
        }
        // An unanswered ping may close the connection before the attempt times out. Until the endpoints are verified, all
        // connections are new, and replacing one would discard the `Status` call that is in progress on it.
        if self.verified.load(Ordering::Acquire) {
            self.record_silence(&mut view.router, &address, now);
        }
        let detail = format!("{:?}: {}", status.code(), status.message());
        let next = match status.code() {
            // Every other node would answer the same.
            Code::InvalidArgument | Code::OutOfRange => NextStep::Fail(ErrorKind::BadAnswer),
            _ => NextStep::TryNextNode,
        };
        AttemptError {
            cause: Cause::ConnectionBroken { address, detail },
            outcome_unknown: true,
            next,
        }
    }

    /// Returns whether the address is not the client port of a node. A node's peer port does not have the
    /// called service, and its HTTP port answers with HTTP/1. This applies only before the endpoints are verified:
    /// later, another service may have taken over one address, or a node may lack a new method.
    fn is_wrong_port(&self, status: &Status) -> bool {
        let is_not_grpc = status
            .message()
            .starts_with("grpc-status header missing, mapped from HTTP status code 404");
        // HTTP/2 reads the first letters of "HTTP/1.1" as the length of a frame.
        let is_http1 = root_cause(status).contains(HTTP1_AS_FRAME);
        let is_unimplemented = status.code() == Code::Unimplemented;
        !self.verified.load(Ordering::Acquire) && (is_not_grpc || is_http1 || is_unimplemented)
    }
}

fn excused_timeout(address: &Address, waited: Duration) -> AttemptError {
    let address = address.clone();
    AttemptError {
        cause: Cause::NoAnswer { address, waited },
        outcome_unknown: true,
        next: NextStep::Excused,
    }
}

/// The node has processed the request, but the client cannot use its response.
fn bad_header(address: &Address, detail: &str, next: NextStep) -> AttemptError {
    AttemptError {
        cause: Cause::ConnectionBroken {
            address: address.clone(),
            detail: detail.to_owned(),
        },
        outcome_unknown: true,
        next,
    }
}

fn unconfirmed_address(address: &Address, dns: Option<String>) -> AttemptError {
    AttemptError {
        cause: Cause::Unreachable {
            address: address.clone(),
            detail: dns.unwrap_or_else(|| "DNS has not confirmed its IP address yet".to_owned()),
        },
        outcome_unknown: false,
        next: NextStep::TryNextNode,
    }
}

/// The server has refused the call without reading it. It may be a stranger, so another node gets the next attempt.
fn unsupported(status: &Status, address: &Address) -> AttemptError {
    let why = Some(status.message()).filter(|message| !message.is_empty());
    let why = why.unwrap_or("it is another service, or its version is older than this client's");
    AttemptError {
        cause: Cause::Unsupported {
            address: address.clone(),
            why: why.to_owned(),
        },
        outcome_unknown: false,
        next: NextStep::TryNextNode,
    }
}

pub(super) fn stream_cut(detail: String, address: &Address) -> AttemptError {
    let address = address.clone();
    AttemptError {
        cause: Cause::ConnectionBroken { address, detail },
        outcome_unknown: true,
        next: NextStep::TrySameNode,
    }
}

fn node_error(failure: &Failure, address: &Address) -> AttemptError {
    AttemptError {
        cause: Cause::NodeError {
            address: address.clone(),
            reason: Reason::name(failure.reason),
            message: failure.message.clone(),
        },
        outcome_unknown: is_outcome_unknown(failure),
        next: next_step(failure),
    }
}

/// Returns whether a timer ended the call, and not the node.
pub(crate) fn is_timeout(status: &Status) -> bool {
    let is_timeout = matches!(status.code(), Code::Cancelled | Code::DeadlineExceeded);
    is_timeout && Failure::from_status(status).is_none()
}
