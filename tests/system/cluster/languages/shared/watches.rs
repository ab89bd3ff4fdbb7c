//! How a caller learns that an earlier grant, or its own, has ended: with a watch, and without one.

use fencepost_proto::{
    failure::Reason,
    v1::{AcquireRequest, Grant, RenewItem, WatchRequest},
};
use fencepost_testing::{
    nodes::client::NodeClient,
    proxied_calls::{CallFault, ProxiedCalls},
    proxy::Direction::{Requests, Responses},
    waiting::wait_until,
};
use futures_util::future::join_all;
use tokio::time::timeout;
use tonic::Status;

use super::caller::{Caller, SOON, Side, refusal, token_of};
use crate::languages::{commands::LONG, fixture::Fixture, trials::meets_deadline};

/// Returns a blocked caller, once the node has answered its watch.
async fn watching<'a>(fixture: &'a Fixture, calls: &ProxiedCalls, side: Side) -> Caller<'a> {
    let caller = Caller::blocked(fixture, side).await;
    caller.request(LONG);
    wait_until("the caller watches", || {
        let watches = calls.of("Watch", &caller.prefix());
        watches.iter().any(|watch| watch.is_answered)
    })
    .await;
    caller
}

/// Returns a blocked caller whose watch has had the fault from the start.
async fn polling<'a>(
    fixture: &'a Fixture,
    calls: &ProxiedCalls,
    side: Side,
    fault: CallFault,
) -> Caller<'a> {
    let caller = Caller::blocked(fixture, side).await;
    calls.inject("Watch", &caller.prefix(), fault);
    caller.request(LONG);
    calls.wait_for(1, "Watch", &caller.prefix()).await;
    caller
}

async fn wait_for_next_read(caller: &Caller<'_>, calls: &ProxiedCalls) {
    let (method, target) = caller.read();
    let count = calls.count(method, &target);
    calls.wait_for(count + 1, method, &target).await;
}

async fn wait_until_unwatched(caller: &Caller<'_>, calls: &ProxiedCalls) {
    wait_until("the watch ends", || {
        let watches = calls.of("Watch", &caller.prefix());
        watches.iter().all(|watch| !watch.is_open)
    })
    .await;
}

/// Lets a grant expire in 100 ms, long before the deadline that its holder has computed.
async fn shorten(fixture: &Fixture, grant: &Grant) {
    let item = RenewItem {
        resource: grant.resource.clone(),
        holder: grant.holder.clone(),
        token: token_of(grant),
        ttl_ms: 100,
        finished: false,
    };
    let renew = async |node: &NodeClient| node.renew(item.clone()).await.ok();
    fixture.call("a short renewal", renew).await;
}

/// The caller neither waits for its read in progress, nor renews.
pub(super) async fn an_event_alone_starts_the_work(
    fixture: &Fixture,
    calls: &ProxiedCalls,
    side: Side,
) {
    meets_deadline("a hand-over by an event", async || {
        let caller = watching(fixture, calls, side).await;
        let watch: WatchRequest = calls.of("Watch", &caller.prefix())[0].request();
        assert!(watch.after.is_some() && !watch.renewals, "{watch:?}");
        let (method, target) = caller.read();
        calls.inject(method, &target, CallFault::Hold(Requests));
        wait_for_next_read(&caller, calls).await;
        let other = format!("{}/shared/256", caller.name);
        fixture.occupy(&other).await;
        fixture.vacate(&other).await;
        caller.assert_waits().await;
        // A take-over ends the earlier grant and makes a later one in one message.
        fixture.occupy(&caller.blocker()).await;
        let held = caller.expect_soon(side.held()).await;
        calls.heal_only(method, &target);
        held?;
        wait_until_unwatched(&caller, calls).await;
        match caller.wait_for_grant().await.renewals {
            0 => Ok(()),
            count => Err(format!("it made {count} renewals")),
        }
    })
    .await;
}

pub(super) async fn a_seen_expiry_starts_again(
    fixture: &Fixture,
    calls: &ProxiedCalls,
    side: Side,
) {
    meets_deadline("an expiry during a watch", async || {
        let caller = watching(fixture, calls, side).await;
        let old = caller.wait_for_grant().await;
        shorten(fixture, &old).await;
        let Ok(new) = timeout(SOON, caller.wait_for_grant_above(token_of(&old))).await else {
            return Err("the caller has no new grant".into());
        };
        assert_eq!(caller.hand_over().await, token_of(&new));
        wait_until_unwatched(&caller, calls).await;
        if side == Side::Exclusive {
            let attempts = calls.of("Acquire", &new.resource);
            let first: AcquireRequest = attempts[0].request();
            let last: AcquireRequest = attempts.last().unwrap().request();
            assert!(last.wait_ms < first.wait_ms, "the wait began again");
        }
        Ok(())
    })
    .await;
}

/// The other side's next holder is later than the expired grant, but earlier than the new one.
pub(super) async fn an_unseen_expiry_starts_again(
    fixture: &Fixture,
    calls: &ProxiedCalls,
    side: Side,
) {
    let caller = polling(fixture, calls, side, refusal(Reason::Limit)).await;
    shorten(fixture, &caller.wait_for_grant().await).await;
    caller.wait_until_side_is_free().await;
    let next = fixture.occupy(&caller.blocker()).await;
    let new = caller.wait_for_grant_above(next).await;
    assert_eq!(caller.hand_over().await, token_of(&new));
}

/// With each fault, one caller gets the lock. Another is revoked, which only its renewal before the work can show.
pub(super) async fn reads_replace_a_faulty_watch(
    fixture: &Fixture,
    calls: &ProxiedCalls,
    side: Side,
) {
    let faults = [
        ("unanswered", false, CallFault::Hold(Requests)),
        ("unavailable", false, refusal(Reason::NoLeader)),
        ("silent", true, CallFault::Hold(Responses)),
        ("evicted", true, refusal(Reason::Limit)),
        ("ended", true, CallFault::End(Status::ok(""))),
    ];
    let variants = faults
        .iter()
        .flat_map(|fault| [(fault, false), (fault, true)]);
    let steps = variants.map(async |((what, has_answered, fault), is_revoked)| {
        let caller = if *has_answered {
            let caller = watching(fixture, calls, side).await;
            calls.inject("Watch", &caller.prefix(), fault.clone());
            caller
        } else {
            polling(fixture, calls, side, fault.clone()).await
        };
        wait_for_next_read(&caller, calls).await;
        let grant = caller.wait_for_grant().await;
        if is_revoked {
            fixture.revoke(&grant.resource).await;
            fixture.vacate(&caller.blocker()).await;
            let event = fixture.driver.next(&caller.id).await;
            assert_eq!(event["kind"], "lost", "the watch is {what}: {event}");
        } else {
            assert_eq!(caller.hand_over().await, token_of(&grant));
        }
        wait_until_unwatched(&caller, calls).await;
        let watches = calls.count("Watch", &caller.prefix());
        assert_eq!(watches, 1, "watches that are {what}");
    });
    join_all(steps).await;
}

/// A read shows the end of one earlier grant, and an event that of the last. The watch may lag behind the read.
pub(super) async fn any_reliance_on_a_read_needs_a_renewal(
    fixture: &Fixture,
    calls: &ProxiedCalls,
) {
    meets_deadline("a read and then an event", async || {
        let caller = Caller::blocked(fixture, Side::Exclusive).await;
        let (first, prefix) = (format!("{}/shared/0", caller.name), caller.prefix());
        fixture.occupy(&first).await;
        calls.inject("Watch", &prefix, CallFault::Hold(Responses));
        caller.request(LONG);
        calls.wait_for(1, "Watch", &prefix).await;
        fixture.vacate(&first).await;
        // The second read shows that the first has ended.
        wait_for_next_read(&caller, calls).await;
        wait_for_next_read(&caller, calls).await;
        calls.heal_only("Watch", &prefix);
        caller.hand_over().await;
        match caller.wait_for_grant().await.renewals {
            0 => Err("it works without a renewal".into()),
            _ => Ok(()),
        }
    })
    .await;
}
