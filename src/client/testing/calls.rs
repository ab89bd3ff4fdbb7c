//! Answers the single calls of a client.

use std::time::Duration;

use fencepost_core::grant::{EndedHow, GrantStage, LeftHow, Ttl};
use fencepost_core::limits::{LIST_PAGE_MAX, RESOURCE_NAME_CHARS_MAX};
use fencepost_core::parts::shared_lock_of;
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::token::TokenValue;
use fencepost_issuer::{
    Acquire, AcquireOutcome, Admit, AdmitOutcome, Command, Finish, Machine, Outcome, Release,
    RenewOutcome, Renewal, RequestStatus, Withdraw, WithdrawOutcome, Withdrawal,
};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_proto::v1;
use tokio::sync::oneshot;

use super::messages::{self, valid};
use super::node::{Node, State, now, wall_ms};

/// When to retry a request for a shared lock whose plain lock is in use.
const RETRY_AFTER: Duration = Duration::from_millis(500);

impl Node {
    /// Answers when the request has an outcome, which may be after a wait.
    pub(super) async fn acquire(
        &self,
        request: v1::AcquireRequest,
    ) -> Result<v1::AcquireResponse, Failure> {
        use v1::acquire_response::Outcome as Wire;

        let acquire = messages::acquire(&request)?;
        let key = acquire.request;
        let (open_call, woken) = oneshot::channel();
        {
            let mut state = self.available()?;
            if state.machine().request_status(&key) == RequestStatus::Unknown {
                refuse_mixed_use(state.machine(), &acquire.resource)?;
            }
            let outcome = state.acquire(acquire)?;
            if outcome.is_some() {
                let header = state.header();
                return Ok(v1::AcquireResponse { header, outcome });
            }
            state.waiters.insert(key, open_call);
        }
        let Err(_) = woken.await;
        let state = self.available()?;
        let outcome = match state.machine().request_status(&key) {
            RequestStatus::Granted { token, .. } => {
                Wire::Granted(messages::granted(state.machine(), token, false))
            }
            RequestStatus::Ended { token, how } => Wire::Ended(messages::ended(token.value(), how)),
            RequestStatus::Left { how } => Wire::Left(messages::left(how)),
            _ => {
                let why = "a later attempt of this request waits in its place";
                return Err(Failure::new(Reason::UnknownOutcome, why));
            }
        };
        let (header, outcome) = (state.header(), Some(outcome));
        Ok(v1::AcquireResponse { header, outcome })
    }
}

impl State {
    /// Returns `None` if the request waits in the queue.
    fn acquire(
        &mut self,
        acquire: Acquire,
    ) -> Result<Option<v1::acquire_response::Outcome>, Failure> {
        use v1::acquire_response::Outcome as Wire;

        let resource = acquire.resource.clone();
        let Outcome::Acquire(outcome) = self.apply(&Command::Acquire(acquire)) else {
            unreachable!("each command has the outcome of its name");
        };
        Ok(Some(match outcome {
            AcquireOutcome::Queued { .. } => return Ok(None),
            AcquireOutcome::Granted {
                token, replayed, ..
            } => Wire::Granted(messages::granted(self.machine(), token, replayed)),
            AcquireOutcome::Held {
                queue, replayed, ..
            } => {
                let grant = self.replica.live_grant(&resource, now());
                let grant = grant.map(messages::grant).unwrap_or_default();
                Wire::Held(v1::Held {
                    holder: grant.holder,
                    token: grant.token,
                    remaining_ms: grant.remaining_ms,
                    queue,
                    replayed,
                })
            }
            AcquireOutcome::Left { how } => Wire::Left(messages::left(how)),
            AcquireOutcome::Ended { token, how } => {
                Wire::Ended(messages::ended(token.value(), how))
            }
            AcquireOutcome::ParametersDiffer => {
                let why = "this request id was used before with another TTL or wait";
                return Err(Failure::new(Reason::RequestIdReused, why));
            }
            limit => return Err(at_limit(limit.name())),
        }))
    }

    /// A resume is an acquire under the holder name of a ticket that is still live.
    pub(super) fn resume(
        &mut self,
        request: v1::ResumeRequest,
    ) -> Result<v1::ResumeResponse, Failure> {
        use v1::{acquire_response::Outcome as Acquired, resume_response::Outcome as Wire};

        let ticket = messages::token(request.token)?;
        let is_live = self.is_live(&request.resource, &request.holder, ticket);
        let acquire = messages::acquire(&v1::AcquireRequest {
            resource: request.resource,
            holder: request.holder,
            ttl_ms: request.ttl_ms,
            request_id: request.request_id,
            attempt: request.attempt,
            ..v1::AcquireRequest::default()
        })?;
        let is_repeated = self.machine().request_status(&acquire.request) != RequestStatus::Unknown;
        let how = self.machine().how_ended(ticket);
        let how = how.map_or(v1::EndedHow::Unspecified, Into::into).into();
        let acquired = match is_live || is_repeated {
            true => self.acquire(acquire)?,
            false => None,
        };
        let outcome = match acquired {
            Some(Acquired::Granted(granted)) => Wire::Granted(granted),
            Some(Acquired::Left(left)) => Wire::Left(left),
            Some(Acquired::Ended(ended)) => Wire::Refused(v1::TicketRefused { how: ended.how }),
            Some(Acquired::Held(_)) | None => Wire::Refused(v1::TicketRefused { how }),
        };
        let (header, outcome) = (self.header(), Some(outcome));
        Ok(v1::ResumeResponse { header, outcome })
    }

    pub(super) fn withdraw(
        &mut self,
        request: v1::WithdrawRequest,
    ) -> Result<v1::WithdrawResponse, Failure> {
        use v1::withdraw_response::Outcome as Wire;

        let key = messages::request_key(&request.resource, &request.holder, &request.request_id)?;
        let withdraw = Withdraw {
            withdrawals: vec![Withdrawal {
                request: key,
                attempt: request.attempt,
            }],
            how: LeftHow::Withdrawn,
            stamped_at_ms: wall_ms(),
        };
        let Outcome::Withdraw(outcomes) = self.apply(&Command::Withdraw(withdraw)) else {
            unreachable!("each command has the outcome of its name");
        };
        let outcome = match outcomes[0] {
            WithdrawOutcome::Left { how } => Wire::Left(messages::left(how)),
            WithdrawOutcome::Marked | WithdrawOutcome::Unknown => {
                Wire::Left(messages::left(LeftHow::Withdrawn))
            }
            WithdrawOutcome::Granted { token } => {
                Wire::Granted(messages::granted(self.machine(), token, true))
            }
            WithdrawOutcome::Ended { token, how } => {
                Wire::Ended(messages::ended(token.value(), how))
            }
            WithdrawOutcome::Refused => Wire::Refused(v1::Refused {}),
            WithdrawOutcome::Stale => Wire::Stale(v1::Stale {}),
        };
        let (header, outcome) = (self.header(), Some(outcome));
        Ok(v1::WithdrawResponse { header, outcome })
    }

    pub(super) fn renew(
        &mut self,
        request: v1::RenewRequest,
    ) -> Result<v1::RenewResponse, Failure> {
        let outcomes = request.items.iter().map(|item| self.renew_one(item));
        let outcomes = outcomes.collect::<Result<_, _>>()?;
        let header = self.header();
        Ok(v1::RenewResponse { header, outcomes })
    }

    fn renew_one(&mut self, item: &v1::RenewItem) -> Result<v1::RenewOutcome, Failure> {
        use v1::renew_outcome::Outcome as Wire;

        let token = messages::token(item.token)?;
        let ttl = (item.ttl_ms > 0).then(|| valid("ttl_ms", Ttl::from_ms(item.ttl_ms)));
        let (ttl, stamped_at_ms) = (ttl.transpose()?, wall_ms());
        let renewal = Renewal { token, ttl };
        let command = match item.finished {
            true => Command::Finish(Finish {
                renewal,
                stamped_at_ms,
            }),
            false => Command::Renew(fencepost_issuer::Renew {
                renewals: vec![renewal],
                stamped_at_ms,
            }),
        };
        let is_live = self.is_live(&item.resource, &item.holder, token);
        let outcome = match is_live.then(|| self.apply(&command)) {
            Some(Outcome::Finish(outcome)) => outcome,
            Some(Outcome::Renew(outcomes)) => outcomes[0],
            _ => {
                let how = self.machine().how_ended(token);
                how.map_or(RenewOutcome::Unknown, |how| RenewOutcome::Ended { how })
            }
        };
        let outcome = Some(match outcome {
            RenewOutcome::Renewed { lease, .. } => Wire::Renewed(v1::Renewed {
                lease_ms: lease.as_ms(),
            }),
            RenewOutcome::Ended { how } => Wire::Ended(messages::ended(token, how)),
            RenewOutcome::Unknown => Wire::Unknown(v1::Unknown {}),
        });
        Ok(v1::RenewOutcome { outcome })
    }

    pub(super) fn release(
        &mut self,
        request: v1::ReleaseRequest,
    ) -> Result<v1::ReleaseResponse, Failure> {
        use v1::release_response::Outcome as Wire;

        let token = messages::token(request.token)?;
        if self.is_live(&request.resource, &request.holder, token) {
            self.apply(&Command::Release(Release {
                token,
                stamped_at_ms: wall_ms(),
            }));
        }
        let outcome = match self.machine().how_ended(token) {
            Some(EndedHow::Released) => Wire::Released(v1::Released {}),
            Some(how) => Wire::Ended(messages::ended(token, how)),
            None => Wire::Unknown(v1::Unknown {}),
        };
        let (header, outcome) = (self.header(), Some(outcome));
        Ok(v1::ReleaseResponse { header, outcome })
    }

    fn is_live(&self, resource: &str, holder: &str, token: TokenValue) -> bool {
        let grant = self.machine().grant(token);
        grant.is_some_and(|it| it.resource.as_str() == resource && it.holder.as_str() == holder)
    }

    pub(super) fn inspect(
        &mut self,
        request: v1::InspectRequest,
    ) -> Result<v1::InspectResponse, Failure> {
        let (machine, resource) = (self.machine(), messages::resource(&request.resource)?);
        let holder = Holder::new(request.holder).ok();
        let position = holder.and_then(|holder| machine.position(&resource, &holder));
        let grant = self.replica.live_grant(&resource, now());
        Ok(v1::InspectResponse {
            header: self.header(),
            grant: grant.map(messages::grant),
            queue: machine.queue_len(&resource),
            position: position.unwrap_or_default(),
        })
    }

    /// The token of a page is the last resource of the previous one.
    pub(super) fn list(&mut self, request: v1::ListRequest) -> Result<v1::ListResponse, Failure> {
        if request.prefix.chars().count() > RESOURCE_NAME_CHARS_MAX {
            let limit = format!("it has at most {RESOURCE_NAME_CHARS_MAX} characters");
            return Err(Failure::invalid("prefix", limit));
        }
        let after = Some(request.page_token.as_str()).filter(|token| !token.is_empty());
        let size = match request.page_size {
            0 => LIST_PAGE_MAX,
            size => size as usize,
        };
        let page = self.machine().list(&request.prefix, after, size);
        let last = page.grants.last().filter(|_| page.more);
        let live = page.grants.iter();
        let live = live.map(|grant| self.replica.with_remaining(grant, now()));
        Ok(v1::ListResponse {
            header: self.header(),
            next_page_token: last.map(|it| it.resource.to_string()).unwrap_or_default(),
            grants: live.map(messages::grant).collect(),
        })
    }

    pub(super) fn admit(
        &mut self,
        request: v1::AdmitRequest,
    ) -> Result<v1::AdmitResponse, Failure> {
        use v1::admit_response::Outcome as Wire;

        let admit = Command::Admit(Admit {
            resource: messages::resource(&request.resource)?,
            token: messages::token(request.token)?,
            once: request.once,
            stamped_at_ms: wall_ms(),
        });
        let (expected_issuer, presented) = (self.machine().issuer().to_string(), request.token);
        let outcome = match (request.issuer == expected_issuer).then(|| self.apply(&admit)) {
            None => Wire::Foreign(v1::ForeignToken { expected_issuer }),
            Some(Outcome::Admit(AdmitOutcome::Admitted)) => Wire::Admitted(v1::Admitted {}),
            Some(Outcome::Admit(AdmitOutcome::Stale { required })) => Wire::Stale(v1::StaleToken {
                presented,
                required: required.get(),
            }),
            Some(Outcome::Admit(AdmitOutcome::Ahead { last_token })) => {
                Wire::Ahead(v1::AheadToken {
                    presented,
                    last_token,
                    advice: "take it from a hold of this cluster, or from `occupy`".to_owned(),
                })
            }
            Some(limit) => return Err(at_limit(limit.name())),
        };
        let (header, outcome) = (self.header(), Some(outcome));
        Ok(v1::AdmitResponse { header, outcome })
    }

    pub(super) fn high_water(
        &mut self,
        request: v1::HighWaterRequest,
    ) -> Result<v1::HighWaterResponse, Failure> {
        let resource = messages::resource(&request.resource)?;
        Ok(v1::HighWaterResponse {
            header: self.header(),
            mark: self.machine().high_water(&resource).map(TokenValue::get),
        })
    }

    pub(super) fn status(&mut self, _: v1::StatusRequest) -> Result<v1::StatusResponse, Failure> {
        let machine = self.machine();
        Ok(v1::StatusResponse {
            header: self.header(),
            role: v1::Role::Leader.into(),
            term: 1,
            applied_index: machine.applied().index,
            floor: machine.floor(),
            last_token: machine.last_token().map_or(0, TokenValue::get),
            in_touch: true,
            ..v1::StatusResponse::default()
        })
    }
}

fn at_limit(name: &str) -> Failure {
    let why = format!("the cluster in memory is at a limit: {name}");
    Failure::new(Reason::Limit, why)
}

/// A plain lock and the shared lock of the same name would not exclude each other, so a leader refuses the second.
fn refuse_mixed_use(machine: &Machine, resource: &ResourceName) -> Result<(), Failure> {
    let name = resource.as_str();
    if let Some((name, _)) = shared_lock_of(name) {
        let is_in_use = |plain: ResourceName| {
            let grant = machine.inspect(&plain);
            grant.is_some_and(|it| it.stage != GrantStage::Finished)
                || machine.queue_len(&plain) > 0
        };
        if shared_lock_of(name).is_some() || !ResourceName::new(name).is_ok_and(is_in_use) {
            return Ok(());
        }
        let why = format!(
            "`{name}` is in use as a plain lock, which does not exclude the holders of a shared lock: let its holder take \
             the exclusive side, as in `fencepost hold {name} --exclusive`, or rename one of the locks"
        );
        return Err(Failure::new(Reason::Limit, why).retry_after(RETRY_AFTER));
    }
    let is_part = |it: &ResourceName| shared_lock_of(it.as_str()).is_some_and(|it| it.0 == name);
    let has_any_below = machine.count_grants(&format!("{name}/"), 1) > 0;
    if !has_any_below || !machine.grants().any(|grant| is_part(&grant.resource)) {
        return Ok(());
    }
    let why = format!(
        "`{name}` is in use as a shared lock, whose holders a plain lock does not exclude: take the exclusive or the \
         shared side, as in `fencepost hold {name} --exclusive`, or use another name"
    );
    Err(Failure::new(Reason::Refused, why))
}
