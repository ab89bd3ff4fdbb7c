//! Tests of the parts together, as the retry loop uses them.

use super::causes::REFUSAL_TIME_MAX;
use super::outage_warning::ROUND_TIME_MAX;
use super::timeouts::ATTEMPT_TIME_MIN;
use super::*;
use fencepost_proto::failure::Reason;

const START: BootInstant = BootInstant::from_boot(Duration::from_secs(50));

fn address() -> Address {
    "a:1".parse().unwrap()
}

fn attempt_error(outcome_unknown: bool, next: NextStep) -> AttemptError {
    let cause = Cause::Forming {
        address: address(),
        why: String::new(),
    };
    AttemptError {
        cause,
        outcome_unknown,
        next,
    }
}

fn attempts(retry_policy: RetryPolicy) -> Attempts {
    Attempts::new("acquire", retry_policy, START, Duration::from_secs(10))
}

fn fail(attempts: &mut Attempts, node: &Address, cause: Cause) {
    let error = AttemptError {
        cause,
        ..attempt_error(false, NextStep::TryNextNode)
    };
    attempts.record_failure(node.clone(), error);
}

fn refuse(attempts: &mut Attempts, node: &Address) {
    let (address, why) = (node.clone(), String::new());
    fail(attempts, node, Cause::TlsFailed { address, why });
}

#[test]
fn a_tls_refusal_needs_most_nodes_and_one_endpoint() {
    let nodes: [Address; 3] = ["a:1", "b:1", "c:1"].map(|node| node.parse().unwrap());
    for (refusing, is_refused) in [(0..1, false), (0..2, true), (1..3, false)] {
        let mut attempts = attempts(RetryPolicy::ReadOnly);
        for node in &nodes[refusing] {
            refuse(&mut attempts, node);
        }
        let refusal = attempts.tls_refusal(&nodes[..1], &nodes[1..]);
        assert_eq!(refusal.is_some(), is_refused);
    }
}

#[test]
fn a_node_that_has_become_slow_no_longer_refuses() {
    let mut attempts = attempts(RetryPolicy::ReadOnly);
    refuse(&mut attempts, &address());
    for (waited, is_refused) in [(ATTEMPT_TIME_MIN, true), (REFUSAL_TIME_MAX, false)] {
        let cause = Cause::NoAnswer {
            address: address(),
            waited,
        };
        fail(&mut attempts, &address(), cause);
        let refusal = attempts.tls_refusal(&[address()], &[]);
        assert_eq!(refusal.is_some(), is_refused);
    }
}

#[test]
fn an_unknown_outcome_stays_unknown_after_later_failures() {
    let mut attempts = attempts(RetryPolicy::Idempotent);
    assert_eq!(
        attempts.record_failure(address(), attempt_error(true, NextStep::TryNextNode)),
        None
    );
    assert_eq!(
        attempts.record_failure(address(), attempt_error(false, NextStep::TryNextNode)),
        None
    );
    let error = attempts.timeout_error(None, START);
    assert_eq!(error.kind(), &ErrorKind::UnknownOutcome);
    assert!(error.can_have_had_effect() && error.may_retry());
}

#[test]
fn no_attempt_is_made_that_is_too_short_to_be_answered() {
    let mut attempts = attempts(RetryPolicy::Idempotent);
    let near_deadline = START.plus(Duration::from_millis(9_950));
    assert!(
        attempts.has_time_for_attempt(near_deadline),
        "the first attempt is always made"
    );
    attempts.count = 1;
    assert!(attempts.has_time_for_attempt(START.plus(Duration::from_millis(9_900))));
    assert!(!attempts.has_time_for_attempt(near_deadline));
    // Once the outcome is unknown, any response helps.
    attempts.record_failure(address(), attempt_error(true, NextStep::TryNextNode));
    assert!(attempts.has_time_for_attempt(near_deadline));
}

#[test]
fn a_call_without_an_effect_reports_that() {
    let mut attempts = attempts(RetryPolicy::Idempotent);
    attempts.record_failure(address(), attempt_error(false, NextStep::TryNextNode));
    let error = attempts.timeout_error(None, START);
    assert_eq!(error.kind(), &ErrorKind::Unavailable);
    assert!(!error.can_have_had_effect());
    assert!(error.last_cause().is_some());
}

#[test]
fn a_reason_from_a_node_outweighs_a_failed_connection() {
    let mut attempts = attempts(RetryPolicy::ReadOnly);
    let refused = || AttemptError {
        cause: Cause::Unreachable {
            address: address(),
            detail: "connection refused".to_owned(),
        },
        outcome_unknown: false,
        next: NextStep::TryNextNode,
    };
    attempts.record_failure(address(), attempt_error(false, NextStep::TryNextNode));
    for expected_forming in [true, true, false] {
        attempts.record_failure(address(), refused());
        let error = attempts.timeout_error(None, START);
        let forming = matches!(error.last_cause(), Some(Cause::Forming { .. }));
        assert_eq!(
            forming,
            expected_forming,
            "in round {}",
            attempts.round.number()
        );
        attempts.new_round();
    }
}

#[test]
fn a_waiting_call_warns_every_minute_while_it_fails() {
    let limit = Duration::from_secs(10);
    let warnings = |attempts: &mut Attempts, seconds: std::ops::Range<u64>| -> Vec<u64> {
        let at = |second| START.plus(Duration::from_secs(second));
        seconds
            .filter(|second| attempts.is_warning_due(at(*second), limit))
            .collect()
    };
    let mut waiting = attempts(RetryPolicy::Idempotent).with_wait(limit * 1_000);
    assert_eq!(warnings(&mut waiting, 0..100), [10, 70]);
    // After an hour in the queue, an election of a few seconds is no reason to warn.
    assert!(warnings(&mut waiting, 3_600..3_609).is_empty());
    assert_eq!(warnings(&mut waiting, 3_609..3_620), [3_610]);
    let mut short = attempts(RetryPolicy::Idempotent);
    assert!(warnings(&mut short, 0..100).is_empty());
}

#[test]
fn a_waiter_that_is_recalled_again_and_again_does_not_warn() {
    let limit = Duration::from_secs(10);
    for (reason, took, is_outage) in [
        (Reason::UnknownOutcome, limit / 2, false),
        (Reason::UnknownOutcome, limit / 20, true),
        (Reason::NoLeader, limit / 2, true),
    ] {
        let cause = Cause::NodeError {
            address: address(),
            reason: reason.name(),
            message: String::new(),
        };
        let mut waiting = attempts(RetryPolicy::Idempotent).with_wait(limit * 1_000);
        let warns = (1..30).any(|round| {
            let now = START.plus(took * round);
            waiting
                .outage_warning
                .record_failure(&cause, now.minus(took), now);
            waiting.is_warning_due(now, limit)
        });
        assert_eq!(warns, is_outage, "{reason:?} after {took:?}");
    }
}

#[test]
fn a_request_that_may_be_in_a_queue_is_urgent() {
    for (wait, is_new_work) in [(Duration::ZERO, true), (ROUND_TIME_MAX, false)] {
        let mut attempts = attempts(RetryPolicy::Idempotent)
            .with_new_work(true)
            .with_wait(wait);
        attempts.record_failure(address(), attempt_error(false, NextStep::TryNextNode));
        assert!(attempts.is_new_work());
        attempts.record_failure(address(), attempt_error(true, NextStep::TryNextNode));
        assert_eq!(attempts.is_new_work(), is_new_work);
    }
}

#[test]
fn a_waiter_passes_the_window_until_refusals_have_cost_its_position() {
    let mut attempts = attempts(RetryPolicy::Idempotent)
        .with_new_work(true)
        .with_lane(Some(Lane::New))
        .with_wait(ROUND_TIME_MAX);
    assert_eq!(attempts.lane(), Some(Lane::New));
    for (second, outcome_unknown, next, lane) in [
        (0, false, NextStep::TryNextNode, Lane::Begun),
        (1, true, NextStep::TryNextNode, Lane::Immediate),
        (2, false, NextStep::BackOff(None), Lane::Immediate),
        (7, false, NextStep::BackOff(None), Lane::Begun),
        (8, true, NextStep::Recalled, Lane::Immediate),
    ] {
        let error = attempt_error(outcome_unknown, next);
        let now = START.plus(Duration::from_secs(second));
        attempts.count += 1;
        attempts.record_timing(&error, Duration::MAX, now, now);
        attempts.record_failure(address(), error);
        assert_eq!(attempts.lane(), Some(lane), "after {second} s");
    }
}

#[test]
fn a_read_never_has_an_effect() {
    let mut attempts = attempts(RetryPolicy::ReadOnly);
    attempts.record_failure(address(), attempt_error(true, NextStep::TryNextNode));
    assert!(!attempts.timeout_error(None, START).can_have_had_effect());
}

#[test]
fn a_call_that_must_not_be_repeated_fails_when_its_outcome_is_unknown() {
    let mut never = attempts(RetryPolicy::Never);
    assert_eq!(
        never.record_failure(address(), attempt_error(false, NextStep::TryNextNode)),
        None
    );
    let error = never.record_failure(address(), attempt_error(true, NextStep::TryNextNode));
    assert_eq!(error, Some(ErrorKind::UnknownOutcome));
    assert_eq!(
        never.next_timeout(Duration::from_secs(1), START),
        Duration::from_secs(10)
    );
}

#[test]
fn a_slow_call_has_half_of_its_time_for_an_attempt_and_is_repeated() {
    let mut slow = attempts(RetryPolicy::SlowIdempotent);
    let second = Duration::from_secs(1);
    assert_eq!(slow.next_timeout(second, START), 5 * second);
    let unknown = attempt_error(true, NextStep::TryNextNode);
    assert_eq!(slow.record_failure(address(), unknown), None);
    assert_eq!(
        slow.next_timeout(second, START.plus(7 * second)),
        3 * second
    );
}

#[test]
fn each_unanswered_attempt_doubles_the_timeout_up_to_the_deadline() {
    let mut attempts = attempts(RetryPolicy::Idempotent);
    let second = Duration::from_secs(1);
    for expected in [1, 2, 4, 8, 10] {
        assert_eq!(attempts.next_timeout(second, START), second * expected);
        let no_answer = Cause::NoAnswer {
            address: address(),
            waited: second,
        };
        let timed_out = AttemptError {
            cause: no_answer,
            outcome_unknown: true,
            next: NextStep::TryNextNode,
        };
        attempts.record_failure(address(), timed_out);
    }
}
