//! The simulated holders: they acquire, wait, retry, withdraw, renew and release, and sometimes pause for too
//! long.

use fencepost_core::grant::AskedAt;
use fencepost_core::grant::LeftHow;
use fencepost_core::token::TokenValue;
use fencepost_issuer::{
    Acquire, AcquireOutcome, Command, Event, Outcome, Release, Renew, Renewal, Withdraw,
    WithdrawOutcome, Withdrawal,
};
use fencepost_testing::rng::Rng;

use crate::fixture::{STAMP_MS, acquire, cluster, ttl};

use super::Simulator;

pub(super) const NAMES: [&str; 8] = [
    "anna", "ben", "cleo", "dora", "emil", "frida", "gina", "hans",
];
const RESOURCES: [&str; 4] = ["a", "b", "c", "d"];
/// How long after a holder's last action its node still reports an open call.
const REPORTED_US: u64 = 600_000;

pub(super) struct Holder {
    pub(super) name: &'static str,
    /// Ticks of the holder's clock in a million real microseconds.
    pub(super) ppm: u64,
    resource: &'static str,
    token: Option<TokenValue>,
    /// The request without a final outcome.
    pending: Option<Acquire>,
    acted_at: u64,
    acts_at: u64,
}

impl Holder {
    pub(super) fn new(name: &'static str, ppm: u64, rng: &mut Rng) -> Self {
        Self {
            name,
            ppm,
            resource: rng.pick::<&str>(&RESOURCES),
            token: None,
            pending: None,
            acted_at: 0,
            acts_at: rng.below(100_000),
        }
    }

    /// Returns the request for which a node reports an open call.
    pub(super) fn reported_request(&self, now: u64) -> Option<&Acquire> {
        let there = now < self.acted_at + REPORTED_US;
        self.pending.as_ref().filter(|_| there)
    }
}

impl Simulator {
    pub(super) fn step_holders(&mut self) {
        for index in 0..self.holders.len() {
            if self.holders[index].acts_at > self.now {
                continue;
            }
            let command = self.choose(index);
            self.send(self.leader, command);
            // Some pauses exceed the TTL or the time for which a waiter is kept.
            let paused = match self.rng.below(24) {
                0 => 2_500_000 + self.rng.below(3_000_000),
                1 | 2 => self.rng.below(1_500_000),
                _ => self.rng.below(40_000),
            };
            let holder = &mut self.holders[index];
            holder.acted_at = self.now;
            holder.acts_at = self.now + 20_000 + paused;
        }
    }

    fn choose(&mut self, index: usize) -> Command {
        if let Some(token) = self.holders[index].token {
            if self.rng.one_in(8) {
                self.holders[index].token = None;
                return release(token);
            }
            // The holder restarted and does not know its grant.
            if self.rng.one_in(20) {
                return self.new_request(index);
            }
            let renewals = vec![Renewal { token, ttl: None }];
            return Command::Renew(Renew {
                renewals,
                stamped_at_ms: STAMP_MS,
            });
        }
        let Some(pending) = &mut self.holders[index].pending else {
            return self.new_request(index);
        };
        match self.rng.below(20) {
            // The holder withdraws.
            0 | 1 => {
                let withdrawal = Withdrawal {
                    request: pending.request,
                    attempt: pending.attempt,
                };
                self.holders[index].pending = None;
                Command::Withdraw(Withdraw {
                    withdrawals: vec![withdrawal],
                    how: LeftHow::Withdrawn,
                    stamped_at_ms: STAMP_MS,
                })
            }
            // The holder restarted.
            2 => self.new_request(index),
            _ => {
                pending.attempt += 1;
                Command::Acquire(pending.clone())
            }
        }
    }

    fn new_request(&mut self, index: usize) -> Command {
        let (name, resource) = (self.holders[index].name, self.holders[index].resource);
        let mut acquire = acquire(resource, name, &self.now.to_string());
        acquire.ttl = ttl(*self.rng.pick(&[100, 300, 1_000, 5_000]));
        acquire.wait_ms = *self.rng.pick(&[0, 400, 3_000, 60_000]);
        acquire.asked_at = Some(AskedAt {
            cluster: cluster(),
            applied: self.committed.applied().index,
        });
        self.holders[index].pending = Some(acquire.clone());
        Command::Acquire(acquire)
    }

    /// Holders learn all outcomes and events immediately.
    pub(super) fn notify_holders(
        &mut self,
        command: &Command,
        outcome: &Outcome,
        events: &[Event],
    ) {
        match (command, outcome) {
            (Command::Acquire(acquire), Outcome::Acquire(outcome)) => {
                let waits = matches!(outcome, AcquireOutcome::Queued { .. });
                for holder in &mut self.holders {
                    let asks = |pending: &&Acquire| pending.request == acquire.request;
                    if !waits && holder.pending.as_ref().filter(asks).is_some() {
                        holder.pending = None;
                    }
                }
            }
            // A holder that withdrew but was granted releases the grant.
            (Command::Withdraw(_), Outcome::Withdraw(each)) => {
                for outcome in each {
                    if let WithdrawOutcome::Granted { token } = outcome {
                        self.send(self.leader, release(token.value()));
                    }
                }
            }
            _ => {}
        }
        for event in events {
            self.notify_of_event(event);
        }
    }

    fn notify_of_event(&mut self, event: &Event) {
        let holders = self.holders.iter_mut();
        match event {
            Event::Granted {
                holder,
                token,
                request,
                ..
            } => {
                for one in holders.filter(|one| one.name == holder.as_str()) {
                    one.token = Some(token.value());
                    if one
                        .pending
                        .as_ref()
                        .is_some_and(|pending| pending.request == *request)
                    {
                        one.pending = None;
                    }
                }
            }
            // A holder that lost its lease starts again.
            Event::Ended { token, .. } => {
                for one in holders {
                    one.token = one.token.filter(|held| *held != token.value());
                }
            }
            Event::Left { request, .. } => {
                for one in holders {
                    if one
                        .pending
                        .as_ref()
                        .is_some_and(|pending| pending.request == *request)
                    {
                        one.pending = None;
                    }
                }
            }
            _ => {}
        }
    }
}

fn release(token: TokenValue) -> Command {
    Command::Release(Release {
        token,
        stamped_at_ms: STAMP_MS,
    })
}
