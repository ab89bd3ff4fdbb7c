//! Random commands in which interesting cases are common: few resources and holders, repeated ids, ended
//! tokens, and an `asked_at` from long ago.

use fencepost_core::grant::{AskedAt, ClusterId, LeftHow, Revocation};
use fencepost_core::resource::{CallerName, ResourceName, RevokeReason};
use fencepost_core::token::TokenValue;
use fencepost_issuer::{
    Acquire, Admit, Command, DueLease, Event, Expire, Finish, Level, LogId, Promote, RaiseFloor,
    RaiseLevel, Release, Renew, Renewal, Revoke, Withdraw, Withdrawal,
};
use fencepost_testing::rng::Rng;

use crate::fixture::{STAMP_MS, acquire, cluster, resource, token, ttl};

pub(crate) const RESOURCES: [&str; 6] = ["a", "a/b", "a/c", "b", "ä", "日本"];
/// Anna occurs twice, so that she reaches her limit.
const HOLDERS: [&str; 6] = ["anna", "anna", "ben", "чер", "d d", "emil"];
const TTLS: [u64; 3] = [100, 30_000, 86_400_000];

pub(crate) struct CommandGenerator {
    rng: Rng,
    ids: u64,
    sent: Vec<Acquire>,
    /// Requests that were not sent yet, and may be withdrawn before.
    held_back: Vec<Acquire>,
    /// Resources that were freed by one entry, and may have a queue.
    freed: Vec<ResourceName>,
    /// The token, resource and number of renewals of every grant so far.
    tokens: Vec<(TokenValue, ResourceName, u64)>,
    pub(crate) at: LogId,
}

impl CommandGenerator {
    pub(crate) fn new(rng: Rng) -> Self {
        let at = LogId::new(1, 0);
        Self {
            rng,
            ids: 0,
            sent: Vec::new(),
            held_back: Vec::new(),
            freed: Vec::new(),
            tokens: Vec::new(),
            at,
        }
    }

    /// Returns the next log position, sometimes in a later term.
    pub(crate) fn step(&mut self) -> LogId {
        let terms = if self.rng.one_in(40) {
            1 + self.rng.below(3)
        } else {
            0
        };
        self.at = LogId::new(self.at.term + terms, self.at.index + 1);
        self.at
    }

    pub(crate) fn command(&mut self) -> Command {
        let stamped_at_ms = STAMP_MS + self.at.index;
        match self.rng.below(139) {
            0..50 => Command::Acquire(self.acquire()),
            50..66 => {
                let renewals = (0..self.rng.below(4)).map(|_| self.renewal()).collect();
                Command::Renew(Renew {
                    renewals,
                    stamped_at_ms,
                })
            }
            66..80 => Command::Release(Release {
                token: self.some_token().0,
                stamped_at_ms,
            }),
            80..93 => {
                let leases = (0..self.rng.below(7)).map(|_| self.due_lease()).collect();
                Command::Expire(Expire {
                    leases,
                    stamped_at_ms,
                })
            }
            93..101 => Command::Revoke(self.revoke()),
            101..116 => Command::Withdraw(self.withdraw()),
            116..124 => Command::Promote(self.promote()),
            124..136 => Command::Admit(self.admit()),
            _ => Command::RaiseFloor(self.raise_floor()),
        }
    }

    /// Like [`Self::command`], with the commands of all levels. Some of them precede the entry that enables them.
    pub(crate) fn command_of_any_level(&mut self) -> Command {
        let stamped_at_ms = STAMP_MS + self.at.index;
        let mut revoke = self.revoke();
        revoke.revocation.operator = self.rng.one_in(2).then(|| CallerName::new("ops").unwrap());
        match self.rng.below(100) {
            0..3 => Command::RaiseLevel(RaiseLevel {
                level: Level::NEWEST,
                stamped_at_ms,
            }),
            3..17 => Command::BeginRevocation(revoke),
            17..19 => Command::Revoke(revoke),
            19..26 => Command::Finish(Finish {
                renewal: self.renewal(),
                stamped_at_ms,
            }),
            _ => self.command(),
        }
    }

    /// Records the events of an entry, so that later commands can refer to them.
    pub(crate) fn observe(&mut self, events: &[Event]) {
        if let Some(Event::Granted {
            resource, token, ..
        }) = events.last()
        {
            self.tokens.push((token.value(), resource.clone(), 0));
        }
        let ended = events
            .iter()
            .filter(|event| matches!(event, Event::Ended { .. }));
        if ended.clone().count() > 1 {
            self.freed = ended.filter_map(Event::resource).cloned().collect();
        }
        for event in events {
            if let Event::Renewed {
                token, renewals, ..
            } = event
            {
                let known = self
                    .tokens
                    .iter_mut()
                    .find(|known| known.0 == token.value());
                known.unwrap().2 = *renewals;
            }
        }
    }

    fn acquire(&mut self) -> Acquire {
        if self.rng.one_in(3) && !self.sent.is_empty() {
            return self.resend();
        }
        self.ids += 1;
        // Every tenth id is one of a few that several resources and holders share.
        let number = if self.rng.one_in(10) {
            self.rng.below(3)
        } else {
            1_000 + self.ids
        };
        let resource = *self.rng.pick(&RESOURCES);
        let holder = *self.rng.pick(&HOLDERS);
        let mut acquire = acquire(resource, holder, &number.to_string());
        acquire.ttl = ttl(*self.rng.pick(&TTLS));
        acquire.stamped_at_ms = STAMP_MS + self.at.index;
        acquire.asked_at = self.asked_at();
        if self.rng.one_in(2) {
            acquire.wait_ms = u32::try_from(1 + self.rng.below(2) * 9_999).unwrap();
        }
        if self.rng.one_in(2) {
            acquire.attempt = u32::try_from(self.rng.below(5)).unwrap();
        }
        // Some requests are withdrawn before they are sent.
        if self.rng.one_in(12) {
            self.held_back.push(acquire.clone());
            return self.resend();
        }
        self.sent.push(acquire.clone());
        acquire
    }

    /// Repeats an earlier request, usually a recent and unchanged one, or sends one that was held back.
    fn resend(&mut self) -> Acquire {
        let send_held_back = self.sent.is_empty() || self.rng.one_in(6);
        if send_held_back && let Some(mut acquire) = self.held_back.pop() {
            acquire.attempt = u32::try_from(self.rng.below(5)).unwrap();
            self.sent.push(acquire.clone());
            return acquire;
        }
        if self.sent.is_empty() {
            return self.acquire();
        }
        let recent = self.sent.len().saturating_sub(12);
        let from = if self.rng.one_in(4) {
            &self.sent[..]
        } else {
            &self.sent[recent..]
        };
        let mut acquire = self.rng.pick(from).clone();
        acquire.attempt = u32::try_from(self.rng.below(5)).unwrap();
        if self.rng.one_in(10) {
            acquire.ttl = ttl(*self.rng.pick(&TTLS));
        }
        if self.rng.one_in(20) {
            acquire.wait_ms = 2;
        }
        acquire
    }

    fn asked_at(&mut self) -> Option<AskedAt> {
        let before = self.at.index.saturating_sub(1);
        let applied = match self.rng.below(8) {
            0 | 1 => return None,
            2 => self.rng.below(self.at.index + 2),
            3 => {
                return Some(AskedAt {
                    cluster: ClusterId::new(7),
                    applied: before,
                });
            }
            4 => before.saturating_sub(self.rng.below(30)),
            _ => before,
        };
        Some(AskedAt {
            cluster: cluster(),
            applied,
        })
    }

    /// Returns an issued token, usually a recent one, or one that was never issued.
    fn some_token(&mut self) -> (TokenValue, ResourceName, u64) {
        if self.tokens.is_empty() || self.rng.one_in(20) {
            return (token(1 + self.rng.below(1 << 20)), resource("a"), 0);
        }
        let recent = self.tokens.len().saturating_sub(8);
        let from = if self.rng.one_in(4) {
            &self.tokens[..]
        } else {
            &self.tokens[recent..]
        };
        self.rng.pick(from).clone()
    }

    fn renewal(&mut self) -> Renewal {
        let ttl = if self.rng.one_in(4) {
            Some(ttl(*self.rng.pick(&TTLS)))
        } else {
            None
        };
        Renewal {
            token: self.some_token().0,
            ttl,
        }
    }

    /// Returns the current number of renewals, or an older one.
    fn due_lease(&mut self) -> DueLease {
        let (token, _, renewals) = self.some_token();
        let late = if self.rng.one_in(3) { 1 } else { 0 };
        DueLease {
            token,
            renewals: renewals.saturating_sub(late),
        }
    }

    fn revoke(&mut self) -> Revoke {
        let (token, mut resource_name, _) = self.some_token();
        if self.rng.one_in(6) {
            let name = self.rng.pick::<&str>(&RESOURCES);
            resource_name = resource(name);
        }
        let reason = self
            .rng
            .one_in(2)
            .then(|| RevokeReason::new("because").unwrap());
        let stamped_at_ms = STAMP_MS + self.at.index;
        Revoke {
            resource: resource_name,
            token,
            revocation: Revocation {
                reason,
                operator: None,
            },
            stamped_at_ms,
        }
    }

    fn withdraw(&mut self) -> Withdraw {
        let how = match self.rng.below(8) {
            0 | 1 => LeftHow::Detached,
            2 => LeftHow::WaitedOut,
            3 if self.rng.one_in(4) => LeftHow::Superseded,
            _ => LeftHow::Withdrawn,
        };
        let withdrawals = (0..self.rng.below(4)).filter_map(|_| self.withdrawal());
        Withdraw {
            withdrawals: withdrawals.collect(),
            how,
            stamped_at_ms: STAMP_MS + self.at.index,
        }
    }

    fn withdrawal(&mut self) -> Option<Withdrawal> {
        let recent = self.sent.len().saturating_sub(15);
        let from = match self.rng.below(6) {
            0 => &self.held_back[..],
            1 => &self.sent[..],
            _ => &self.sent[recent..],
        };
        if from.is_empty() {
            return None;
        }
        let request = self.rng.pick(from).request;
        let attempt = u32::try_from(self.rng.below(5)).unwrap();
        Some(Withdrawal { request, attempt })
    }

    fn promote(&mut self) -> Promote {
        let any = resource(self.rng.pick::<&str>(&RESOURCES));
        let resource = match self.freed.pop() {
            Some(freed) if !self.rng.one_in(4) => freed,
            _ => any,
        };
        Promote {
            resource,
            stamped_at_ms: STAMP_MS + self.at.index,
        }
    }

    /// Usually presents an issued token for its own resource, sometimes one that was never issued.
    fn admit(&mut self) -> Admit {
        let (mut token_value, mut name, _) = self.some_token();
        if self.rng.one_in(8) {
            name = resource(self.rng.pick::<&str>(&RESOURCES));
        }
        if self.rng.one_in(8) {
            token_value = token(token_value.get() + self.rng.below(1 << 20));
        }
        Admit {
            resource: name,
            token: token_value,
            once: self.rng.one_in(4),
            stamped_at_ms: STAMP_MS + self.at.index,
        }
    }

    fn raise_floor(&mut self) -> RaiseFloor {
        let stamped_at_us = (self.at.term << 16) + 200_000;
        let above = match self.rng.below(4) {
            0 => u64::MAX,
            1 => self.rng.below(1 << 16),
            _ => (self.at.term << 16) + self.rng.below(250_000),
        };
        RaiseFloor {
            above,
            stamped_at_us,
        }
    }
}
