//! Limits the number of concurrent calls at a node, and how long they wait for their turn in the [fair queue](super::fair_queue).
//!
//! The bytes that callers make the node hold are counted in `server/port`. Calls that wait in a queue are limited
//! in `server/waits`, because they last long and would use up the capacity of the others.

use std::{
    net::IpAddr,
    time::{Duration, Instant},
};

use fencepost_proto::failure::{Failure, Reason};

use super::fair_queue::{CallerKey, FairQueue, Step, Turn};
use crate::{
    api::base::Priority,
    clock,
    limit::{Limit, Permit, RETRY_AFTER},
    port::ConnectionLoad,
};

/// The longest wait for a turn. A call waits only for half of its time, so that it can finish in the other half.
const TURN_WAIT_MAX: Duration = Duration::from_secs(5);

/// Calls that must wait for their turn leave this part of the limit to the callers whose calls need not.
const RESERVE_DIVISOR: usize = 8;

/// A call that needs a turn.
#[derive(Clone, Copy, Debug)]
pub(in crate::api) struct TurnRequest<'a> {
    /// Empty without access control.
    pub(in crate::api) caller: &'a str,
    /// `None` for a call that another node has forwarded.
    pub(in crate::api) client: Option<IpAddr>,
    /// The connection in whose backlog the call counts while it waits for its turn.
    pub(in crate::api) connection: Option<&'a ConnectionLoad>,
    /// Whether the call may join the queue of a lock.
    pub(in crate::api) may_wait: bool,
    pub(in crate::api) priority: Priority,
    pub(in crate::api) received_at: Instant,
    pub(in crate::api) deadline: Instant,
}

#[derive(Debug)]
pub(in crate::api) struct Capacity {
    /// Separate limits, so that a flood of releases for unknown grants takes no capacity from new grants.
    normal: Limit,
    high: Limit,
    queue: FairQueue,
}

impl Capacity {
    pub(super) fn new(max: usize, proposals_max: usize) -> Self {
        Capacity {
            normal: Limit::new(max),
            high: Limit::new(max),
            queue: FairQueue::new(max, proposals_max),
        }
    }

    fn limit(&self, priority: Priority) -> &Limit {
        match priority {
            Priority::Normal => &self.normal,
            Priority::High | Priority::Renewal => &self.high,
        }
    }

    /// Counts a call until the permit is dropped, or refuses it immediately.
    pub(in crate::api) fn start(&self, priority: Priority) -> Result<Permit, Failure> {
        let limit = self.limit(priority);
        limit.try_acquire().ok_or_else(|| {
            let max = limit.max();
            let message = format!(
                "this node is processing {max} calls, its limit: retry later, or use \
                         another node"
            );
            Failure::new(Reason::Overloaded, message).retry_after(RETRY_AFTER)
        })
    }

    /// Waits until the call may take `step`. After a failure, this copy of the call has had no effect.
    pub(in crate::api) async fn turn(
        &self,
        call: &TurnRequest<'_>,
        step: Step,
    ) -> Result<Turn<'_>, Failure> {
        let caller = CallerKey::new(call.caller, call.client);
        let mut turn = self
            .queue
            .take(caller, step, call.priority, call.received_at);
        if turn.is_running() {
            return Ok(turn);
        }
        let limit = self.limit(call.priority);
        if limit.in_use() <= limit.max() - limit.max() / RESERVE_DIVISOR {
            let _queued = call.connection.map(|load| load.queue_call(call.may_wait));
            let time_left = call.deadline.saturating_duration_since(clock::now());
            let wait = tokio::time::timeout((time_left / 2).min(TURN_WAIT_MAX), turn.wait());
            if Box::pin(wait).await.is_ok() {
                return Ok(turn);
            }
        }
        Err(too_many_calls(call))
    }

    pub(in crate::api) fn in_progress(&self) -> usize {
        self.normal.in_use() + self.high.in_use()
    }

    pub(in crate::api) fn max(&self) -> usize {
        self.normal.max()
    }
}

fn too_many_calls(call: &TurnRequest<'_>) -> Failure {
    let caller = match (call.caller, call.client) {
        ("", Some(client)) => format!("the client at {client}"),
        ("", None) => "the node that has forwarded this call".to_owned(),
        (name, _) => format!("`{name}`"),
    };
    tracing::warn!(
        caller,
        "a caller has too many calls in progress: some are refused"
    );
    let message = format!(
        "{caller} has more calls in progress than the cluster completes in time: retry later, and make fewer calls at once"
    );
    Failure::new(Reason::Overloaded, message).retry_after(RETRY_AFTER)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_priority_has_a_limit_of_its_own() {
        let calls = Capacity::new(1, 1);
        let first = calls.start(Priority::Normal).unwrap();
        let refused = calls.start(Priority::Normal).unwrap_err();
        assert_eq!(refused.reason, Reason::Overloaded);
        assert!(refused.retry_after.is_some());
        let second = calls.start(Priority::High).unwrap();
        assert!(calls.start(Priority::High).is_err());
        assert_eq!(calls.in_progress(), 2, "rejected calls are not counted");
        drop(first);
        assert!(
            calls.start(Priority::Normal).is_ok(),
            "calls of high priority take no capacity from normal ones"
        );
        drop(second);
    }

    const EXECUTE: Step = Step::Execute {
        weight: 1,
        is_overloaded: false,
    };

    fn call(caller: &str, timeout: Duration) -> TurnRequest<'_> {
        let received_at = clock::now();
        TurnRequest {
            caller,
            client: None,
            connection: None,
            may_wait: false,
            priority: Priority::Normal,
            received_at,
            deadline: received_at + timeout,
        }
    }

    #[tokio::test]
    async fn a_call_without_a_turn_is_refused_with_the_name_of_its_caller() {
        let calls = Capacity::new(16, 2);
        for (caller, message) in [
            ("busy", "`busy` has more"),
            ("", "the node that has forwarded this call has more"),
        ] {
            let call = call(caller, Duration::from_millis(2));
            let _first = calls.turn(&call, EXECUTE).await.unwrap();
            let refused = calls.turn(&call, EXECUTE).await.unwrap_err();
            assert_eq!(refused.reason, Reason::Overloaded);
            assert!(refused.message.starts_with(message), "{refused}");
        }
    }

    #[tokio::test]
    async fn waiting_calls_leave_a_part_of_the_limit_to_other_callers() {
        use futures_util::FutureExt;

        let calls = Capacity::new(16, 2);
        let [busy, quiet] = ["busy", "quiet"].map(|name| call(name, Duration::from_secs(60)));
        let result = |call| calls.turn(call, EXECUTE).now_or_never();
        let _first = result(&busy).unwrap().unwrap();
        let _permits = [(); 14].map(|()| calls.start(Priority::Normal).unwrap());
        assert!(result(&busy).is_none(), "it waits");
        let _one_more = calls.start(Priority::Normal).unwrap();
        assert!(result(&busy).unwrap().is_err());
        assert!(result(&quiet).unwrap().is_ok());
    }
}
