//! A client that passes locks on with the library: it detaches a lock, may renew the ticket, and lets two receivers resume it.
//! Some of these calls are cancelled. The other clients compete for the same resources.
//!
//! The attempts of a renewal are not visible here. So the time for which a ticket is promised is recorded as a lease check,
//! which BACKED and MUTEX-LEASE judge. RESUMED-ONCE judges the grants of the receivers, and LIN their refusals.

use std::{sync::atomic::Ordering, time::Duration};

use fencepost::{Client, HeldLock, ResumeError, Ticket};
use fencepost_core::grant::Ttl;
use tokio::time::{sleep, timeout};

use super::{
    client::{RunState, resource_name},
    library_client::{LibraryClient, TTL_MS_MAX, failed, granted},
};
use crate::{
    history::{Invocation, Outcome, Timestamp, recorder::PendingOperation},
    library_locks::record_lease_check,
    rng::Rng,
};

/// The checks take the longest TTL of a grant as promised, so a detach must not shorten it.
const KEEP: Duration = Duration::from_millis(TTL_MS_MAX + 300);

struct Relay {
    holder: LibraryClient,
    clients: [Client; 2],
    state: RunState,
}

/// Runs until [`RunState::stop`] is set.
pub async fn run(holder: LibraryClient, clients: [Client; 2], state: RunState) {
    let mut relay = Relay {
        holder,
        clients,
        state,
    };
    let mut round = 0;
    while !relay.state.stop.load(Ordering::Relaxed) {
        round += 1;
        sleep(relay.holder.rng.millis(10, 80)).await;
        relay.round(round).await;
    }
}

impl Relay {
    async fn round(&mut self, number: u32) {
        let name = format!("library-{}-{number}", self.holder.id);
        let resource = resource_name(self.holder.rng.below(self.state.load.resources));
        let (client, state) = (&self.clients[0], &self.state);
        let mut next = self.holder.acquire(client, &resource, &name, state).await;
        while let Some(held) = next {
            record_lease_check(&self.holder.recorder, self.holder.id, &held);
            // Sometimes a renewal is on the way when the work ends.
            let _ = held.while_held(sleep(self.holder.rng.millis(0, 400))).await;
            if self.holder.rng.percent(20) || self.state.stop.load(Ordering::Relaxed) {
                return self.holder.release(held, &resource).await;
            }
            next = self.pass_on(held).await;
        }
    }

    /// Returns the lock of the receiver, if one has got it.
    async fn pass_on(&mut self, held: HeldLock) -> Option<HeldLock> {
        let ticket = self.detach(held).await?;
        if self.holder.rng.percent(40) {
            sleep(self.holder.rng.millis(0, 500)).await;
            self.renew(&ticket).await;
        }
        // The receivers race with the expiry.
        if self.holder.rng.percent(8) {
            sleep(KEEP.saturating_sub(self.holder.rng.millis(0, 100))).await;
        }
        let rng = Rng::new(self.holder.rng.next());
        let (first, second) = tokio::join!(
            self.resume(&self.clients[0], &ticket, rng.fork(0)),
            self.resume(&self.clients[1], &ticket, rng.fork(1)),
        );
        let mut held = first.or(second);
        // The winner may have lost its lock while the other receiver retried.
        if let Some(lost) = held.take_if(|held| held.check().is_err()) {
            self.holder.abandon(lost);
        }
        if held.is_none() {
            // The ticket may have ended, and must not return then.
            self.renew(&ticket).await;
            self.release(&ticket).await;
        }
        held
    }

    async fn detach(&mut self, mut held: HeldLock) -> Option<Ticket> {
        let (recorder, keep) = (&self.holder.recorder, Ttl::try_from(KEEP).unwrap());
        let sent_at = recorder.now();
        let Ok(Ok(text)) = timeout(patience(&mut self.holder.rng), held.detach(keep)).await else {
            self.holder.abandon(held);
            return None;
        };
        let ticket = text.parse().unwrap();
        self.record_promise(&ticket, sent_at);
        Some(ticket)
    }

    async fn renew(&mut self, ticket: &Ticket) {
        let (text, sent_at) = (ticket.to_string(), self.holder.recorder.now());
        let renewal = self.clients[1].renew_ticket(&text);
        if let Ok(Ok(())) = timeout(patience(&mut self.holder.rng), renewal).await {
            self.record_promise(ticket, sent_at);
        }
    }

    async fn resume(&self, client: &Client, ticket: &Ticket, mut rng: Rng) -> Option<HeldLock> {
        sleep(rng.millis(0, 20)).await;
        let ttl = rng.millis(600, TTL_MS_MAX);
        let invocation = Invocation::Acquire {
            holder: ticket.holder.to_string(),
            request_id: String::new(),
            ttl,
            wait: Duration::ZERO,
            ticket: Some(ticket.sequencer.token.get()),
        };
        let pending = self.invoke(ticket, invocation);
        let resume = client.resume(&ticket.to_string());
        let resume = resume.ttl(Ttl::try_from(ttl).unwrap());
        let result = timeout(patience(&mut rng), resume).await.ok()?;
        pending.complete(match &result {
            Ok(held) => granted(held),
            Err(ResumeError::Failed(error)) => failed(error),
            // The reason may be that of a grant to an earlier attempt.
            Err(_) => Outcome::TicketRefused {
                how: None,
                is_repeat: true,
            },
        });
        result.ok()
    }

    async fn release(&self, ticket: &Ticket) {
        let token = ticket.sequencer.token.get();
        let pending = self.invoke(ticket, Invocation::Release { token });
        let result = self.clients[0].release_ticket(&ticket.to_string()).await;
        pending.complete(match result {
            Ok(true) => Outcome::Released,
            Ok(false) => Outcome::Refused("ended".into()),
            Err(error) => failed(&error),
        });
    }

    fn record_promise(&self, ticket: &Ticket, sent_at: Timestamp) {
        let (token, until) = (ticket.sequencer.token.get(), sent_at + KEEP);
        let pending = self.invoke(ticket, Invocation::LeaseCheck { token, until });
        pending.complete(Outcome::Renewed);
    }

    fn invoke(&self, ticket: &Ticket, invocation: Invocation) -> PendingOperation {
        let LibraryClient { id, recorder, .. } = &self.holder;
        recorder.invoke(*id, ticket.sequencer.resource.as_str(), invocation)
    }
}

/// The time after which the caller cancels. Usually the call ends first.
fn patience(rng: &mut Rng) -> Duration {
    match rng.percent(15) {
        true => rng.millis(0, 20),
        false => Duration::from_secs(60),
    }
}
