//! A client that uses the client library, with renewals in the background.
//!
//! The history contains the result of each acquire, and how long the library considers the lease valid.

use std::{sync::atomic::Ordering, time::Duration};

use fencepost::{Client, Environment, Error, HeldLock, HoldError, Options};
use fencepost_core::{
    grant::Ttl,
    resource::{Holder, ResourceName},
};

use crate::{
    history::{GrantResponse, Invocation, Outcome, recorder::Recorder},
    library_locks::record_lease_check,
    rng::Rng,
};

use super::client::{RunState, resource_name};

/// The longest TTL of a hold.
pub(super) const TTL_MS_MAX: u64 = 1_500;

pub struct LibraryClient {
    pub id: u32,
    pub recorder: Recorder,
    pub rng: Rng,
}

impl LibraryClient {
    /// Runs until [`RunState::stop`] is set.
    pub async fn run(mut self, environment: Environment, endpoints: String, state: RunState) {
        let options = Options::default()
            .timeout(Duration::from_secs(4))
            .attempt_timeout(Duration::from_millis(300));
        let client = Client::connect_with(environment, endpoints.split(','), options).unwrap();
        let mut request_count = 0;
        while !state.stop.load(Ordering::Relaxed) {
            request_count += 1;
            tokio::time::sleep(self.rng.millis(10, 80)).await;
            // Each request has its own holder name, which identifies it in the applied log.
            let holder = format!("library-{}-{request_count}", self.id);
            let name = resource_name(self.rng.below(state.load.resources));
            if let Some(held) = self.acquire(&client, &name, &holder, &state).await {
                self.check_lease(&held, &state).await;
                self.release(held, &name).await;
            }
        }
    }

    pub(super) async fn acquire(
        &mut self,
        client: &Client,
        name: &str,
        holder: &str,
        state: &RunState,
    ) -> Option<HeldLock> {
        let ttl = self.rng.millis(600, TTL_MS_MAX);
        // Half of the requests wait in the queue.
        let wait = Duration::from_millis(self.rng.below(2) * self.rng.below(1_500));
        let invocation = Invocation::Acquire {
            holder: holder.into(),
            request_id: String::new(),
            ttl,
            wait,
            ticket: None,
        };
        let pending = self.recorder.invoke(self.id, name, invocation);
        let (resource, holder) = (
            ResourceName::new(name).unwrap(),
            Holder::new(holder).unwrap(),
        );
        let hold = client
            .hold(&resource)
            .take_over(&holder)
            .ttl(Ttl::try_from(ttl).unwrap())
            .wait(wait);
        let result = hold.await;
        pending.complete(match &result {
            Ok(held) => granted(held),
            Err(HoldError::HeldByOther { .. }) => Outcome::Refused("held".into()),
            Err(HoldError::LeftQueue { how, .. }) => Outcome::LeftQueue(how.to_string()),
            Err(HoldError::Ended { grant: ended, .. }) => Outcome::Granted(GrantResponse {
                token: ended.token.value().get(),
                index: ended.token.index(),
                start_unknown: true,
                after_wait: false,
            }),
            Err(HoldError::Failed(error)) => failed(error),
        });
        let held = result.ok()?;
        state.grants.fetch_add(1, Ordering::Relaxed);
        state.tokens.add(name, held.token().value().get());
        Some(held)
    }

    /// Records the lease several times per TTL, for a random time or until it is lost.
    pub(super) async fn check_lease(&mut self, held: &HeldLock, state: &RunState) {
        for _ in 0..self.rng.below(60) {
            record_lease_check(&self.recorder, self.id, held);
            tokio::select! {
                _ = held.lost() => {
                    state.lost_leases.fetch_add(1, Ordering::Relaxed);
                    // The holder may work until its last deadline.
                    tokio::time::sleep(Duration::from_millis(100)).await;
                    return;
                }
                () = tokio::time::sleep(Duration::from_millis(50)) => {}
            }
        }
    }

    /// Drops the handle, so that the library releases the lock in the background. The outcome stays unknown.
    pub(super) fn abandon(&self, held: HeldLock) {
        let token = held.token().value().get();
        let release = Invocation::Release { token };
        self.recorder
            .invoke(self.id, held.resource().as_str(), release);
        drop(held);
    }

    /// Releases the lock, by a call or by dropping the handle.
    pub(super) async fn release(&mut self, held: HeldLock, name: &str) {
        if self.rng.percent(50) {
            return self.abandon(held);
        }
        let token = held.token().value().get();
        let pending = self
            .recorder
            .invoke(self.id, name, Invocation::Release { token });
        use fencepost::{ErrorKind, LossReason, ReleaseOutcome, grant::EndedHow};
        match held.release().await {
            Ok(ReleaseOutcome::Released) => pending.complete(Outcome::Released),
            Ok(ReleaseOutcome::Ended(_)) => pending.complete(Outcome::Refused("ended".into())),
            Ok(ReleaseOutcome::Unknown) => pending.complete(Outcome::Refused("unknown".into())),
            Err(error) => pending.complete(match error.kind() {
                ErrorKind::Lost {
                    reason: LossReason::Ended(EndedHow::Revoked | EndedHow::Superseded),
                    ..
                } => Outcome::Refused("ended".into()),
                _ => Outcome::Unknown(error.to_string()),
            }),
        }
    }
}

pub(super) fn granted(held: &HeldLock) -> Outcome {
    let grant = held.grant();
    Outcome::Granted(GrantResponse {
        token: grant.token.value().get(),
        index: grant.token.index(),
        start_unknown: grant.replayed || grant.after_wait,
        after_wait: grant.after_wait,
    })
}

pub(super) fn failed(error: &Error) -> Outcome {
    match error.can_have_had_effect() {
        true => Outcome::Unknown(error.to_string()),
        false => Outcome::Failed(error.to_string()),
    }
}
