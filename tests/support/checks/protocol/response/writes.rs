//! The responses to calls that change locks.

use fencepost_proto::v1::{
    self, EndedHow, LeftHow, acquire_response, release_response, renew_outcome, resume_response,
    withdraw_response,
};

use super::{View, same};
use crate::{
    checks::protocol::{
        Verdict,
        early::early_grant,
        key,
        model::number,
        require, resume_key,
        state::{LiveGrant, RequestStatus},
    },
    history::calls::request_key,
};

impl View<'_> {
    pub(super) fn acquire(&self, sent: &v1::AcquireRequest, got: &v1::AcquireResponse) -> Verdict {
        use acquire_response::Outcome;
        // It shows no state yet, so EARLY judges it.
        if early_grant(self.call).is_some() {
            return Ok(());
        }
        let (history, step) = (self.history, self.history.step(self.index));
        let command = &history.line(self.index).ok_or("no entry")?.command;
        let request = match sent.request_id.is_empty() {
            true if step.is_copy => return Err("the generated id is not new".into()),
            true => command.request_id.clone(),
            false => key(sent),
        };
        let is_own_entry = command.request_id == request
            && (&command.resource, &command.holder) == (&sent.resource, &sent.holder)
            && (command.ttl_ms, command.wait_ms.unwrap()) == (sent.ttl_ms, sent.wait_ms)
            && command.attempt.unwrap() == sent.attempt.max(1)
            && !matches!(step.result, "too_old" | "parameters_differ");
        let status = history.model.status(&request, self.index);
        let (since, status) = status.ok_or("the request is not in the log")?;
        let got = got.outcome.as_ref().ok_or("no outcome")?;
        let judge = |replayed| match (status, got) {
            (RequestStatus::Granted(token), got) => match (self.state.grant(token), got) {
                (Some(live), Outcome::Granted(got)) => self.granted(got, live, replayed),
                (Some(_), _) => Err(format!("expected the grant {token}")),
                (None, got) => same(got, &Outcome::Ended(self.ended(token))),
            },
            (RequestStatus::Refused, Outcome::Held(got)) => {
                self.held(got, &sent.resource, replayed)
            }
            (RequestStatus::Left(how), got) => same(got, &Outcome::Left(left(how))),
            (RequestStatus::Tombstone(_), got) => {
                same(got, &Outcome::Left(left(LeftHow::Withdrawn)))
            }
            _ => Err(format!("the request is {status:?}")),
        };
        let as_own_entry = require(is_own_entry, "the entry is not this call's");
        let as_own_entry = as_own_entry.and_then(|()| judge(step.is_copy));
        match self.ends_wait(&request, since) {
            true => as_own_entry.or_else(|_| judge(false)),
            false => as_own_entry,
        }
    }

    /// Whether a waiting call learns its outcome at this index: from the entry `since`, or from a snapshot.
    fn ends_wait(&self, request: &str, since: u64) -> bool {
        let mut loads = self.history.loads.iter();
        let is_snapshot =
            loads.any(|(node, line)| (*node, line.index) == (self.call.node, self.index));
        let has_waited = self.history.state(since - 1).waiter(request).is_some();
        has_waited && (since == self.index || is_snapshot)
    }

    fn granted(&self, got: &v1::Granted, live: &LiveGrant, replayed: bool) -> Verdict {
        let mut expected = granted(live, replayed);
        // Only the entry that makes a grant has its time. Otherwise the node looks it up a moment later.
        let mut later = self.later_states();
        if (replayed || live.after_wait)
            && got.granted_at_unix_ms == 0
            && later.any(|state| state.grant(live.token.value).is_none())
        {
            expected.granted_at_unix_ms = 0;
        }
        same(got, &expected)
    }

    fn held(&self, got: &v1::Held, resource: &str, replayed: bool) -> Verdict {
        let live = self.state.grants.get(resource);
        let expected = v1::Held {
            holder: live.map_or_else(String::new, |live| live.message.holder.clone()),
            token: live.map(|live| live.token),
            remaining_ms: got.remaining_ms,
            queue: self.state.queue_len(resource),
            replayed,
        };
        same(got, &expected)?;
        let token = live.map_or(0, |live| live.token.value);
        let is_right = self.later_states().any(|state| match state.grant(token) {
            Some(live) => self
                .remaining(got.remaining_ms, live.leased_at, live.lease_ms())
                .is_ok(),
            None => got.remaining_ms == 0,
        });
        require(is_right, "the remaining time is wrong")
    }

    /// The header may have a later index than the entry of the call.
    pub(super) fn resume(&self, sent: &v1::ResumeRequest, got: &v1::ResumeResponse) -> Verdict {
        use resume_response::Outcome;
        let (history, request) = (self.history, resume_key(sent));
        let own_entry = |result: &str| {
            let mut during = history.applied_by(self.call.sent_at) + 1..=self.index;
            let found = during.find(|index| {
                let command = &history.line(*index).unwrap().command;
                (&command.request_id, command.attempt) == (&request, Some(sent.attempt.max(1)))
                    && history.step(*index).result == result
            });
            found.ok_or("the call has no entry with this outcome")
        };
        let own_token = match history.model.status(&request, self.index) {
            Some((_, RequestStatus::Granted(token))) => Some(token),
            _ => None,
        };
        match got.outcome.as_ref().ok_or("no outcome")? {
            Outcome::Granted(got) => {
                let state = match got.replayed {
                    true => self.state,
                    false => history.state(own_entry("granted")?),
                };
                let live = own_token.and_then(|token| state.grant(token));
                self.granted(
                    got,
                    live.ok_or("the request has no live grant")?,
                    got.replayed,
                )
            }
            Outcome::Refused(got) => {
                let how = match own_token {
                    Some(token) => history.model.end_by(token, self.index),
                    None => history.model.loss_by(sent.token, self.index),
                };
                same(&got.how(), &how.ok_or("the grant is still live")?)
            }
            Outcome::Left(got) => {
                own_entry("left")?;
                same(got, &left(LeftHow::Withdrawn))
            }
        }
    }

    pub(super) fn withdraw(
        &self,
        sent: &v1::WithdrawRequest,
        got: &v1::WithdrawResponse,
    ) -> Verdict {
        use withdraw_response::Outcome;
        let request = request_key(&sent.resource, &sent.holder, &sent.request_id);
        let attempt = sent.attempt.max(1);
        let status = self.history.model.status(&request, self.index);
        let got = got.outcome.as_ref().ok_or("no outcome")?;
        let expected = match status.ok_or("the request is not in the log")?.1 {
            RequestStatus::Tombstone(covered) if covered >= attempt => {
                Outcome::Left(left(LeftHow::Withdrawn))
            }
            RequestStatus::Waiting if self.state.waiter(&request).unwrap().attempt > attempt => {
                Outcome::Stale(v1::Stale {})
            }
            RequestStatus::Left(how) => Outcome::Left(left(how)),
            RequestStatus::Refused => Outcome::Refused(v1::Refused {}),
            RequestStatus::Granted(token) => match self.state.grant(token) {
                None => Outcome::Ended(self.ended(token)),
                Some(live) => {
                    // The node looks up the details a moment later.
                    let ended = v1::Granted {
                        token: Some(live.token),
                        replayed: true,
                        ..v1::Granted::default()
                    };
                    let later = self.later_states().map(|state| state.grant(token));
                    let mut later = later.map(|it| it.map_or(ended, |it| granted(it, true)));
                    let found = later.find(|it| Outcome::Granted(*it) == *got);
                    Outcome::Granted(found.unwrap_or(granted(live, true)))
                }
            },
            status => return Err(format!("the request is still {status:?}")),
        };
        same(got, &expected)
    }

    /// The header has a later index than the renewals, so each item can be from any entry since the call began.
    pub(super) fn renew(&self, sent: &v1::RenewRequest, got: &v1::RenewResponse) -> Verdict {
        use renew_outcome::Outcome;
        same(&got.outcomes.len(), &sent.items.len())?;
        let (history, first) = (self.history, self.history.applied_by(self.call.sent_at));
        for (item, got) in sent.items.iter().zip(&got.outcomes) {
            let is_own = self.is_own(&item.resource, &item.holder, item.token);
            let is_right = match got.outcome.as_ref().ok_or("no outcome")? {
                Outcome::Renewed(renewed) => {
                    let mut events =
                        (first + 1..=self.index).flat_map(|at| &history.step(at).events);
                    is_own
                        && [0, renewed.lease_ms].contains(&item.ttl_ms)
                        && events.any(|event| {
                            event.kind() == v1::WatchEventKind::Renewed
                                && event.token.is_some_and(|token| token.value == item.token)
                                && event.lease_ms == renewed.lease_ms
                        })
                }
                Outcome::Ended(ended) if is_own => {
                    let how = history.model.loss_by(item.token, self.index);
                    Some(*ended) == how.map(|how| ended_message(item.token, how))
                }
                Outcome::Ended(ended) => Some(*ended) == self.ended_by_value(item.token),
                Outcome::Unknown(_) => !is_own,
            };
            require(is_right, &format!("the outcome of {} is wrong", item.token))?;
        }
        Ok(())
    }

    pub(super) fn release(&self, sent: &v1::ReleaseRequest, got: &v1::ReleaseResponse) -> Verdict {
        use release_response::Outcome;
        let is_own = self.is_own(&sent.resource, &sent.holder, sent.token);
        let expected = match self.ended_by_value(sent.token) {
            Some(ended) if ended.how() == EndedHow::Released => Outcome::Released(v1::Released {}),
            Some(ended) => Outcome::Ended(ended),
            None if is_own => return Err("the grant is still live".into()),
            None => Outcome::Unknown(v1::Unknown {}),
        };
        same(&got.outcome, &Some(expected))
    }

    pub(super) fn raise_floor(
        &self,
        sent: &v1::RaiseFloorRequest,
        got: &v1::RaiseFloorResponse,
    ) -> Verdict {
        let command = &self.history.line(self.index).ok_or("no entry")?.command;
        require(
            number(&command.above) == sent.above,
            "the entry is not this call's",
        )?;
        same(&got.floor, &self.state.floor)
    }

    /// Whether the token was issued to this holder for this resource.
    fn is_own(&self, resource: &str, holder: &str, token: u64) -> bool {
        let grant = self.history.model.grants.get(&token);
        grant.is_some_and(|grant| grant.resource == resource && grant.holder == holder)
    }

    fn ended(&self, token: u64) -> v1::Ended {
        let grant = &self.history.model.grants[&token];
        v1::Ended {
            token: Some(grant.token),
            how: grant.end_by(self.index).map_or(0, |end| end.how),
        }
    }

    /// For a caller that has named the token by its value. An ended grant is known by its token alone.
    pub(super) fn ended_by_value(&self, value: u64) -> Option<v1::Ended> {
        let how = self.history.model.end_by(value, self.index)?;
        Some(ended_message(value, how))
    }
}

fn ended_message(value: u64, how: EndedHow) -> v1::Ended {
    let token = v1::Token {
        value,
        ..v1::Token::default()
    };
    v1::Ended {
        token: Some(token),
        how: how.into(),
    }
}

fn granted(live: &LiveGrant, replayed: bool) -> v1::Granted {
    v1::Granted {
        token: Some(live.token),
        lease_ms: live.lease_ms(),
        after_wait: live.after_wait,
        replayed,
        granted_at_unix_ms: live.message.granted_at_unix_ms,
        uncommitted: false,
    }
}

fn left(how: LeftHow) -> v1::Left {
    v1::Left { how: how.into() }
}
