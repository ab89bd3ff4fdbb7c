//! Late copies of an Acquire have no effect, regardless of the outcome of the first one.

use std::collections::BTreeSet;

use fencepost_core::grant::{AskedAt, EndedHow, LeftHow};
use fencepost_issuer::{
    Acquire, AcquireOutcome, Command, Event, Outcome, Release, Withdraw, WithdrawOutcome,
    Withdrawal,
};
use fencepost_testing::{rng::Rng, size::short_or_full};

use crate::against_oracle::seeds;
use crate::fixture::{Fixture, STAMP_MS, acquire, cluster, machine_with, resource, waiting};

/// Delivers a copy of each earlier attempt, and checks that all have the same outcome and change nothing.
fn check_copies(fixture: &mut Fixture, of: &Acquire, expected: &AcquireOutcome) {
    let before = state(fixture);
    for attempt in 1..=of.attempt {
        let mut copy = of.clone();
        copy.attempt = attempt;
        assert_eq!(fixture.acquire(copy), *expected, "attempt {attempt}");
    }
    assert_eq!(state(fixture), before);
}

/// Everything that a copy could have changed.
fn state(fixture: &Fixture) -> (Vec<u64>, Vec<[u8; 16]>, usize) {
    let machine = fixture.machine();
    let grants = machine.grants().map(|grant| grant.token.value().get());
    let waiters = machine
        .all_waiters()
        .map(|waiter| *waiter.request.as_bytes());
    (
        grants.collect(),
        waiters.collect(),
        machine.request_ids_len(),
    )
}

fn sent_twice(acquire: Acquire) -> Acquire {
    Acquire {
        attempt: 2,
        ..acquire
    }
}

#[test]
fn a_copy_after_the_release_reports_it() {
    let mut fixture = Fixture::new();
    let request = sent_twice(acquire("printer", "anna", "a"));
    let token = fixture.grant(request.clone());
    fixture.release(token.value());
    let how = EndedHow::Released;
    check_copies(
        &mut fixture,
        &request,
        &AcquireOutcome::Ended { token, how },
    );
    // The same after another holder had the resource, and after that released it.
    let other = fixture.grant(acquire("printer", "ben", "b"));
    check_copies(
        &mut fixture,
        &request,
        &AcquireOutcome::Ended { token, how },
    );
    fixture.release(other.value());
    check_copies(
        &mut fixture,
        &request,
        &AcquireOutcome::Ended { token, how },
    );
}

#[test]
fn a_copy_after_the_release_of_a_grant_from_the_queue_reports_it() {
    let mut fixture = Fixture::new();
    let first = fixture.grant(acquire("printer", "ben", "b"));
    let request = sent_twice(waiting(acquire("printer", "anna", "a")));
    fixture.acquire(request.clone());
    fixture.release(first.value());
    let token = fixture
        .machine()
        .inspect(&resource("printer"))
        .unwrap()
        .token;
    fixture.renew(token.value());
    fixture.release(token.value());
    let how = EndedHow::Released;
    check_copies(
        &mut fixture,
        &request,
        &AcquireOutcome::Ended { token, how },
    );
}

#[test]
fn a_copy_after_a_refusal_is_refused_although_the_resource_is_free() {
    let mut fixture = Fixture::new();
    let token = fixture.grant(acquire("printer", "ben", "b"));
    let request = sent_twice(acquire("printer", "anna", "a"));
    assert_eq!(fixture.acquire(request.clone()).name(), "held");
    fixture.release(token.value());
    let held = AcquireOutcome::Held {
        by: None,
        queue: 0,
        replayed: true,
    };
    check_copies(&mut fixture, &request, &held);
}

#[test]
fn a_copy_after_a_newer_request_of_the_holder_changes_nothing() {
    let mut fixture = Fixture::new();
    let old = sent_twice(acquire("printer", "anna", "old"));
    let token = fixture.grant(old.clone());
    let newer = fixture.grant(acquire("printer", "anna", "new"));
    let how = EndedHow::Superseded;
    check_copies(&mut fixture, &old, &AcquireOutcome::Ended { token, how });
    assert_eq!(fixture.how_ended(newer.value()), None);
    // The same in a queue, where the newer request took over the place.
    let old = sent_twice(waiting(acquire("printer", "ben", "old")));
    fixture.acquire(old.clone());
    fixture.acquire(waiting(acquire("printer", "ben", "new")));
    let how = LeftHow::Superseded;
    check_copies(&mut fixture, &old, &AcquireOutcome::Left { how });
}

#[test]
fn a_copy_after_a_withdrawal_is_never_granted() {
    let mut fixture = Fixture::new();
    let token = fixture.grant(acquire("printer", "ben", "b"));
    let request = sent_twice(waiting(acquire("printer", "anna", "a")));
    assert_eq!(
        // The withdrawal overtakes both copies.
        fixture.withdraw(&[request.request], 2),
        [WithdrawOutcome::Marked]
    );
    let how = LeftHow::Withdrawn;
    check_copies(&mut fixture, &request, &AcquireOutcome::Left { how });
    fixture.release(token.value());
    check_copies(&mut fixture, &request, &AcquireOutcome::Left { how });
    // The withdrawal arrives between the copies.
    let token = fixture.grant(acquire("printer", "ben", "c"));
    let again = sent_twice(waiting(acquire("printer", "anna", "again")));
    fixture.acquire(again.clone());
    let left = WithdrawOutcome::Left { how };
    assert_eq!(fixture.withdraw(&[again.request], 2), [left]);
    fixture.release(token.value());
    check_copies(&mut fixture, &again, &AcquireOutcome::Left { how });
}

#[test]
fn a_copy_of_a_forgotten_request_is_too_old() {
    let outcomes: [fn(&mut Fixture, Acquire); 5] = [
        // Granted and released.
        |fixture, request| {
            let token = fixture.grant(request);
            fixture.release(token.value());
        },
        // Refused.
        |fixture, request| {
            let token = fixture.grant(acquire("printer", "ben", "b"));
            fixture.acquire(request);
            fixture.release(token.value());
        },
        // Queued and withdrawn.
        |fixture, request| {
            let token = fixture.grant(acquire("printer", "ben", "b"));
            let key = request.request;
            fixture.acquire(waiting(request));
            fixture.withdraw(&[key], 9);
            fixture.release(token.value());
        },
        // Withdrawn before it arrived.
        |fixture, request| {
            fixture.withdraw(&[request.request], 9);
        },
        // Withdrawn, then sent again with a later attempt, granted and released.
        |fixture, request| {
            fixture.withdraw(&[request.request], 0);
            let token = fixture.grant(request);
            fixture.release(token.value());
        },
    ];
    for (number, run) in outcomes.iter().enumerate() {
        let mut fixture = Fixture::with_machine(machine_with(4, 10));
        fixture.new_term();
        let mut request = acquire("printer", "anna", "a");
        request.asked_at = Some(AskedAt {
            cluster: cluster(),
            applied: fixture.at.index,
        });
        run(&mut fixture, request.clone());
        for later in 0..4 {
            let token = fixture.grant(acquire("scanner", "ben", &later.to_string()));
            fixture.release(token.value());
        }
        check_copies(&mut fixture, &request, &AcquireOutcome::TooOld);
        let waits = sent_twice(waiting(request));
        check_copies(&mut fixture, &waits, &AcquireOutcome::TooOld);
        assert!(
            fixture.machine().inspect(&resource("printer")).is_none(),
            "{number}"
        );
    }
}

/// Callers that keep to the protocol, and a network that delays and repeats their commands.
struct Callers {
    rng: Rng,
    /// Whether requests say when they were first sent.
    sends_asked_at: bool,
    /// The latest attempt of each request that its caller has not withdrawn.
    requests: Vec<Acquire>,
    sent: Vec<Command>,
}

impl Callers {
    /// Sends a new request, or retries, withdraws or releases.
    fn send(&mut self, fixture: &Fixture) {
        let (rng, stamped_at_ms) = (&mut self.rng, STAMP_MS);
        let name = *rng.pick(&["a", "b"]);
        let grant = fixture.machine().inspect(&resource(name));
        let command = match (rng.below(6), self.requests.last_mut(), grant) {
            (0, Some(request), _) => {
                request.attempt += 1;
                Command::Acquire(request.clone())
            }
            (
                1,
                Some(&mut Acquire {
                    request, attempt, ..
                }),
                _,
            ) => {
                self.requests.pop();
                Command::Withdraw(Withdraw {
                    withdrawals: vec![Withdrawal { request, attempt }],
                    how: LeftHow::Withdrawn,
                    stamped_at_ms,
                })
            }
            (2 | 3, _, Some(grant)) => Command::Release(Release {
                token: grant.token.value(),
                stamped_at_ms,
            }),
            _ => {
                let (holder, applied) = (*rng.pick(&["anna", "ben", "cleo"]), fixture.at.index);
                let mut request = acquire(name, holder, &rng.next().to_string());
                request.wait_ms = *rng.pick(&[0, 10_000]);
                request.asked_at = self.sends_asked_at.then(|| AskedAt {
                    cluster: cluster(),
                    applied,
                });
                self.requests.push(request.clone());
                Command::Acquire(request)
            }
        };
        self.sent.push(command);
    }

    /// Returns a recent command, or sometimes any earlier one, which may be a copy.
    fn deliver(&mut self) -> Command {
        let recent = self.sent.len().saturating_sub(3);
        let from = if self.rng.one_in(4) { 0 } else { recent };
        self.rng.pick(&self.sent[from..]).clone()
    }
}

/// Returns how many copies were too old. `Err` names a request that was granted after it had a final outcome.
fn deliver_random_copies(seed: u64, sends_asked_at: bool) -> Result<u64, String> {
    // It remembers few ids, so that copies often meet a state that has forgotten them.
    let mut fixture = Fixture::with_machine(machine_with(12, 10));
    let mut callers = Callers {
        rng: Rng::new(seed),
        sends_asked_at,
        requests: Vec::new(),
        sent: Vec::new(),
    };
    let (mut closed, mut too_old) = (BTreeSet::new(), 0);
    for step in 1..=500 {
        callers.send(&fixture);
        let command = callers.deliver();
        let applied = fixture.apply(&command);
        for event in &applied.events {
            match event {
                Event::Granted { request, .. } if !closed.insert(*request) => {
                    return Err(format!("seed {seed}, step {step}: {event:?}"));
                }
                Event::Left { request, .. } => _ = closed.insert(*request),
                _ => {}
            }
        }
        match (command, applied.outcome) {
            (_, Outcome::Acquire(AcquireOutcome::TooOld)) => too_old += 1,
            (Command::Acquire(acquire), Outcome::Acquire(AcquireOutcome::Held { .. })) => {
                closed.insert(acquire.request);
            }
            (Command::Withdraw(withdraw), Outcome::Withdraw(each))
                if each == [WithdrawOutcome::Marked] =>
            {
                closed.insert(withdraw.withdrawals[0].request);
            }
            _ => {}
        }
        if callers.rng.one_in(50) {
            fixture.restart();
        }
    }
    Ok(too_old)
}

#[test]
fn no_random_copy_is_granted_after_a_grant_a_refusal_or_a_withdrawal() {
    for seed in seeds(short_or_full(50, 200)) {
        let too_old = deliver_random_copies(seed, true).unwrap();
        assert!(too_old > 0, "seed {seed}: no copy met a forgotten id");
    }
}

/// The control run of the test above.
#[test]
fn a_copy_of_a_forgotten_request_without_asked_at_is_granted() {
    for seed in 0..20 {
        deliver_random_copies(seed, false).unwrap_err();
    }
}
