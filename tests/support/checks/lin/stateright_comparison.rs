//! Compares the search with `LinearizabilityTester` from `stateright`, on many small random histories.
//!
//! The tester knows the order of invocations and completions, but no times. Each time at which a lease may end
//! therefore becomes an operation that is invoked then and never completes. The tester can place or omit it. It has an
//! effect only if the lease was not renewed since.

use std::time::Duration;

use crate::rng::Rng;
use stateright::semantics::{ConsistencyTester, LinearizabilityTester, SequentialSpec};

use super::{
    model::{Action, State},
    search::{SearchResult, TimedAction, search},
};
use crate::{checks::builder::ms, history::Timestamp};

const LEASE: Duration = Duration::from_millis(30);

/// An operation that already contains its response.
#[derive(Clone, Debug)]
enum TesterOp {
    Apply(Action, Timestamp),
    /// A lease may end at this time.
    LeaseMayEnd(Timestamp),
}

#[derive(Clone, Debug, PartialEq)]
struct Accepted;

#[derive(Clone, Debug, Default)]
struct Spec(State);

impl SequentialSpec for Spec {
    type Op = TesterOp;
    type Ret = Accepted;

    fn invoke(&mut self, op: &TesterOp) -> Accepted {
        let TesterOp::LeaseMayEnd(from) = op else {
            unreachable!("only lease ends have no response");
        };
        // A lease that was set later has its own operation.
        if let Some(after) = self.0.expired(*from) {
            self.0 = after;
        }
        Accepted
    }

    fn is_valid_step(&mut self, op: &TesterOp, _: &Accepted) -> bool {
        let TesterOp::Apply(action, invoked_at) = op else {
            return false;
        };
        match self.0.step(action, *invoked_at) {
            Some(after) => {
                self.0 = after;
                true
            }
            None => false,
        }
    }
}

/// The result of `stateright`.
fn is_linearizable(actions: &[TimedAction]) -> bool {
    let mut events: Vec<(Timestamp, u8, usize)> = Vec::new();
    for (index, timed) in actions.iter().enumerate() {
        events.push((timed.from, 1, index));
        events.push((timed.to, 2, index));
        if sets_a_lease(&timed.action) {
            // The end of a lease precedes all other events at the same time.
            events.push((timed.from + LEASE, 0, index));
        }
    }
    events.sort_unstable();
    let mut tester = LinearizabilityTester::new(Spec::default());
    for (time, kind, index) in events {
        let timed = &actions[index];
        let result = match kind {
            0 => tester
                .on_invoke(1_000 + index, TesterOp::LeaseMayEnd(time))
                .map(|_| ()),
            1 => {
                let op = TesterOp::Apply(timed.action.clone(), timed.from);
                tester.on_invoke(index, op).map(|_| ())
            }
            _ => tester.on_return(index, Accepted).map(|_| ()),
        };
        result.unwrap();
    }
    tester.is_consistent()
}

fn sets_a_lease(action: &Action) -> bool {
    matches!(action, Action::Grant { .. } | Action::Renew { .. })
}

/// Returns three to six random operations of three holders. Many of these histories are impossible.
fn random_actions(rng: &mut Rng) -> Vec<TimedAction> {
    let count = 3 + rng.below(4);
    let mut token = 0;
    let actions = (0..count).map(|_| {
        let from = rng.millis(0, 60);
        let holder = u32::try_from(rng.below(3)).unwrap();
        let any_token = 1 + rng.below(token.max(1));
        let action = match rng.below(10) {
            0..4 => {
                token += 1;
                let lease = LEASE;
                Action::Grant {
                    token,
                    holder,
                    lease,
                }
            }
            4 | 5 => Action::Release { token: any_token },
            6 => Action::Renew {
                token: any_token,
                lease: LEASE,
            },
            7 => Action::HeldBy { token: any_token },
            8 => Action::NotLive { token: any_token },
            _ => Action::Inspected(rng.percent(60).then_some(any_token)),
        };
        TimedAction {
            action,
            from,
            to: from + rng.millis(1, 40),
            is_required: true,
            entry: rng.below(3),
        }
    });
    actions.collect()
}

#[test]
fn both_searches_agree_on_random_histories() {
    let (mut rng, mut linearizable, mut not_linearizable) = (Rng::new(1), 0, 0);
    for _ in 0..20_000 {
        let actions = random_actions(&mut rng);
        let expected = is_linearizable(&actions);
        let actual = search(actions.clone(), 100_000);
        assert_eq!(
            actual == SearchResult::Linearizable,
            expected,
            "{actions:#?}: {actual:?}"
        );
        if expected {
            linearizable += 1;
        } else {
            not_linearizable += 1;
        }
    }
    println!("{linearizable} linearizable histories, {not_linearizable} others");
    assert!(
        linearizable > 2_000 && not_linearizable > 2_000,
        "{linearizable} and {not_linearizable}"
    );
}

/// The tester has no actions that may have happened until some time.
#[test]
fn a_read_is_not_taken_before_an_optional_release_that_makes_a_grant_possible() {
    let lease = ms(1_000);
    let grant = |token, holder| Action::Grant {
        token,
        holder,
        lease,
    };
    let actions = [
        (grant(3, 1), 0, 10, true),
        (Action::Release { token: 3 }, 60, 80, false),
        (grant(4, 2), 85, 150, true),
        (Action::NotLive { token: 1 }, 90, 100, true),
    ];
    let timed = actions.map(|(action, from, to, is_required)| TimedAction {
        action,
        from: ms(from),
        to: ms(to),
        is_required,
        entry: 0,
    });
    assert_eq!(search(timed.into(), 100), SearchResult::Linearizable);
}

#[test]
fn a_search_without_steps_has_no_result() {
    let action = Action::Inspected(Some(1));
    let (from, to, is_required) = (ms(1), ms(2), true);
    let timed = TimedAction {
        action,
        from,
        to,
        is_required,
        entry: 0,
    };
    assert_eq!(search(vec![timed], 0), SearchResult::OutOfSteps);
}
