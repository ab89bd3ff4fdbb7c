//! A revoked holder keeps its lock until it has stopped, and finds no way to continue.

use std::time::Instant;

use fencepost_proto::v1::begin_revocation_response;
use fencepost_testing::history::Outcome;
use tokio::{join, time::sleep};

use super::{
    LONG, acquire, check, ms, quiet,
    tickets::{RESOURCE, SLOW_SYNC},
};
use crate::{
    control::{Condition::Killed, Host},
    scenario::Scenario,
    script::{Script, expect},
};

impl Script {
    async fn begin_revocation(&self, host: Host, token: u64) {
        let response = self.node(host).begin_revocation(RESOURCE, token).await;
        let outcome = response.unwrap().outcome;
        let is_pending = matches!(
            outcome,
            Some(begin_revocation_response::Outcome::Pending(_))
        );
        assert!(is_pending, "{outcome:?}");
    }

    /// Makes the call while the revocation is in the leader's log, but not yet applied.
    pub(super) async fn race_with_revocation<T>(
        &self,
        leader: Host,
        token: u64,
        call: impl Future<Output = T>,
    ) -> T {
        let _slow = self.slow_down(&self.control.node_hosts(), SLOW_SYNC);
        let late_call = async {
            sleep(SLOW_SYNC / 2).await;
            call.await
        };
        join!(self.begin_revocation(leader, token), late_call).1
    }

    pub(super) async fn assert_pending(&self, host: Host, token: u64) {
        let grant = self
            .node(host)
            .inspect(RESOURCE)
            .await
            .unwrap()
            .grant
            .unwrap();
        assert_eq!(grant.token.unwrap().value, token);
        assert!(grant.revocation.is_some(), "{grant:?}");
    }
}

fn ended() -> Outcome {
    Outcome::Refused("ended".into())
}

#[test]
fn a_late_renewal_does_not_move_the_deadline_of_a_revoked_holder() {
    check(quiet, |mut script| async move {
        let [leader, ..] = script.start().await;
        let mut holder = script.client_at(leader).await;
        let (mut request, sent_at) = (
            holder.request(RESOURCE, "holder", ms(2_000)),
            Instant::now(),
        );
        let token = acquire(&mut holder, &mut request).await;
        let waiter = script.add_waiter(leader).await;
        sleep(ms(1_000)).await;
        let renewal = script.race_with_revocation(leader, token, holder.renew(&request, token));
        assert_eq!(renewal.await, ended());
        assert!(waiter.await.unwrap() > token);
        let waited = sent_at.elapsed();
        assert!((ms(2_000)..ms(2_500)).contains(&waited), "{waited:?}");
        script.verify().await;
    });
}

#[test]
fn a_revoked_holder_that_asks_again_waits_behind_the_others() {
    check(quiet, |mut script| async move {
        let [leader, ..] = script.start().await;
        let mut holder = script.client_at(leader).await;
        let mut request = holder.request(RESOURCE, "holder", LONG);
        let token = acquire(&mut holder, &mut request).await;
        let waiter = script.add_waiter(leader).await;
        let mut again = holder.request(RESOURCE, "holder", LONG);
        let takeover = script.race_with_revocation(leader, token, holder.acquire(&mut again, LONG));
        assert_eq!(takeover.await, Outcome::HeldByOther(token));
        let mut waiting = holder.waiting_request(RESOURCE, "holder", LONG, ms(300));
        let outcome = holder.acquire(&mut waiting, LONG).await;
        assert!(matches!(outcome, Outcome::LeftQueue(_)), "{outcome:?}");
        assert!(!waiter.is_finished());
        assert_eq!(holder.release(&request, token, LONG).await, ended());
        assert!(waiter.await.unwrap() > token);
        script.verify().await;
    });
}

#[test]
fn a_leader_that_knows_a_revocation_only_from_a_snapshot_enforces_it() {
    let scenario = |seed| Scenario {
        snapshot_entries: 8,
        ..quiet(seed)
    };
    check(scenario, |mut script| async move {
        let [old, new, _] = script.start().await;
        let mut holder = script.client_at(old).await;
        let mut request = holder.request(RESOURCE, "holder", LONG);
        let token = acquire(&mut holder, &mut request).await;
        let absent = script.control.impose([Killed(new)]);
        script.begin_revocation(old, token).await;
        script.purge_log(old).await;
        drop(absent);
        script.wait_until_caught_up().await;
        script.node(old).transfer_leader(new.into()).await.unwrap();
        let killed = script.control.impose([Killed(old)]);
        script.grant().await;
        assert_eq!(script.control.leader(), Some(new));

        assert_eq!(
            holder.prefer(new.into()).renew(&request, token).await,
            ended()
        );
        let mut again = holder.request(RESOURCE, "holder", LONG);
        assert_eq!(
            holder.acquire(&mut again, LONG).await,
            Outcome::HeldByOther(token)
        );
        let waiter = script.add_waiter(new).await;
        script.assert_pending(new, token).await;
        assert_eq!(holder.release(&request, token, LONG).await, ended());
        assert!(expect("the lock passes on", waiter).await.unwrap() > token);
        drop(killed);
        script.verify().await;
    });
}
