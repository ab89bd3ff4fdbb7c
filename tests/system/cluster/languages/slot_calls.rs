//! The calls by which the waiters of a semaphore look for a slot.

use std::{
    collections::HashSet,
    time::{Duration, Instant},
};

use fencepost_proto::{
    failure::{Failure, Reason},
    v1::{AcquireRequest, InspectRequest, WatchRequest},
};
use fencepost_testing::{
    proxied_calls::{CallFault, ProxiedCalls},
    proxy::Direction,
    waiting::wait_until,
};
use futures_util::future::join_all;
use tokio::{task::JoinSet, time::sleep};
use tonic::Status;

use super::{
    commands::{LONG, NO_WAIT, queue_lock, unique},
    fixture::Fixture,
    language::Language,
    trials::meets_deadline,
};

/// The interval of the first waiter's Lists without a working watch.
const POLL: Duration = Duration::from_millis(100);

pub(super) async fn calls_for_slots(language: Language) {
    let language = language.with_timeout(LONG);
    let (fixture, proxy) = &Fixture::with_single_calls(language).await;
    let calls = proxy.calls();
    only_the_first_waiter_watches(fixture, calls).await;
    a_freed_slot_is_tried_without_a_list(fixture, calls).await;
    only_the_end_of_a_usable_slot_is_a_hint(fixture, calls).await;
    a_waiter_continues_after_a_lost_race(fixture, calls).await;
    tokio::join!(
        a_waiter_that_watches_lists_rarely(fixture, calls),
        the_watch_ends_with_the_wait(fixture, calls),
        a_waiter_far_behind_asks_rarely(fixture, calls),
        a_client_counts_its_own_waiters(fixture, calls),
    );
    a_waiter_polls_without_a_working_watch(fixture, calls).await;
}

/// A new semaphore with two slots.
struct Semaphore {
    name: String,
    prefix: String,
    slots: [String; 2],
}

impl Semaphore {
    async fn occupied(fixture: &Fixture) -> Self {
        let name = unique("watched");
        let prefix = format!("{name}/slots/");
        let slots = [0, 1].map(|number| format!("{prefix}{number}"));
        join_all(slots.iter().map(|slot| fixture.occupy(slot))).await;
        Self {
            name,
            prefix,
            slots,
        }
    }

    /// Returns the id of a new waiter, once the node has answered its watch.
    async fn watching_waiter(&self, fixture: &Fixture, calls: &ProxiedCalls) -> String {
        let id = fixture.driver.request_slot(&self.name, 2, LONG, LONG);
        wait_until("the first waiter watches", || {
            let watches = calls.of("Watch", &self.prefix);
            watches.iter().any(|watch| watch.is_answered)
        })
        .await;
        id
    }

    /// Frees the last slot, and requires that the waiter gets it and ends its watch.
    async fn hand_over(&self, fixture: &Fixture, calls: &ProxiedCalls, waiter: &str) {
        fixture.vacate(&self.slots[1]).await;
        let held = fixture.driver.expect(waiter, "held").await;
        assert_eq!(held["resource"], self.slots[1]);
        self.wait_until_unwatched(calls).await;
    }

    async fn wait_until_unwatched(&self, calls: &ProxiedCalls) {
        wait_until("the watch ends", || {
            let watches = calls.of("Watch", &self.prefix);
            watches.iter().all(|watch| !watch.is_open)
        })
        .await;
    }
}

/// A node allows only so many watches.
async fn only_the_first_waiter_watches(
    fixture @ Fixture { driver, .. }: &Fixture,
    calls: &ProxiedCalls,
) {
    let (name, queue) = ("unwatched", &queue_lock("unwatched"));
    let holder = driver.request_slot(name, 1, LONG, LONG);
    driver.expect(&holder, "held").await;
    let refused = driver.request_slot(name, 1, LONG, NO_WAIT);
    driver.expect(&refused, "not_acquired").await;
    fixture.occupy(queue).await;
    let waiter = fixture.enqueue_for_slot(driver, name, 1, 1).await;
    driver.release_held(&holder).await;
    // The waiter finds a free slot when it becomes the first.
    fixture.vacate(queue).await;
    driver.expect(&waiter, "held").await;
    driver.release_held(&waiter).await;
    assert_eq!(calls.count("Watch", "unwatched/slots/"), 0);
}

async fn a_freed_slot_is_tried_without_a_list(fixture: &Fixture, calls: &ProxiedCalls) {
    meets_deadline("a hand-over between two Lists", async || {
        let semaphore @ Semaphore { prefix, .. } = &Semaphore::occupied(fixture).await;
        let waiter = semaphore.watching_waiter(fixture, calls).await;
        let watch: WatchRequest = calls.of("Watch", prefix)[0].request();
        assert!(watch.after.is_some() && !watch.renewals, "{watch:?}");
        // The pause in which the watch has answered may still be a short one.
        sleep(POLL * 2).await;
        let before = calls.count("List", prefix);
        semaphore.hand_over(fixture, calls, &waiter).await;
        match calls.count("List", prefix) - before {
            0 => Ok(()),
            lists => Err(format!("the hand-over took {lists} Lists")),
        }
    })
    .await;
}

async fn only_the_end_of_a_usable_slot_is_a_hint(fixture: &Fixture, calls: &ProxiedCalls) {
    let semaphore @ Semaphore { prefix, slots, .. } = &Semaphore::occupied(fixture).await;
    let waiter = semaphore.watching_waiter(fixture, calls).await;
    let others = ["2", "00", "+0", "-1", "0x"].map(|end| format!("{prefix}{end}"));
    for other in &others {
        fixture.occupy(other).await;
        fixture.vacate(other).await;
    }
    // A take-over ends a grant and makes the next in one message.
    fixture.occupy(&slots[0]).await;
    semaphore.hand_over(fixture, calls, &waiter).await;
    for resource in others.iter().chain(&slots[..1]) {
        assert_eq!(calls.count("Acquire", resource), 0, "{resource} was tried");
    }
}

async fn a_waiter_continues_after_a_lost_race(fixture: &Fixture, calls: &ProxiedCalls) {
    let semaphore @ Semaphore { prefix, slots, .. } = &Semaphore::occupied(fixture).await;
    let waiter = semaphore.watching_waiter(fixture, calls).await;
    calls.inject("Acquire", &slots[0], CallFault::Hold(Direction::Requests));
    fixture.revoke(&slots[0]).await;
    calls.wait_for(1, "Acquire", &slots[0]).await;
    fixture.occupy(&slots[0]).await;
    let lists = calls.count("List", prefix);
    calls.heal();
    calls.wait_for(lists + 1, "List", prefix).await;
    semaphore.hand_over(fixture, calls, &waiter).await;
}

/// It must still list, because a watch can stall without an error.
async fn a_waiter_that_watches_lists_rarely(fixture: &Fixture, calls: &ProxiedCalls) {
    meets_deadline("a waiter that watches", async || {
        let semaphore @ Semaphore { prefix, .. } = &Semaphore::occupied(fixture).await;
        let waiter = semaphore.watching_waiter(fixture, calls).await;
        calls.inject("Watch", prefix, CallFault::Hold(Direction::Responses));
        let before = calls.count("List", prefix);
        sleep(POLL * 8).await;
        let lists = calls.count("List", prefix) - before;
        semaphore.hand_over(fixture, calls, &waiter).await;
        match lists {
            0..=2 => Ok(()),
            _ => Err(format!("it made {lists} Lists within a second")),
        }
    })
    .await;
}

async fn the_watch_ends_with_the_wait(
    fixture @ Fixture { driver, .. }: &Fixture,
    calls: &ProxiedCalls,
) {
    let semaphore = Semaphore::occupied(fixture).await;
    let waiter = semaphore.watching_waiter(fixture, calls).await;
    driver.send("cancel", &waiter);
    driver.expect(&waiter, "cancelled").await;
    semaphore.wait_until_unwatched(calls).await;

    let waiter = driver.request_slot(&semaphore.name, 2, LONG, POLL * 5);
    driver.expect(&waiter, "not_acquired").await;
    semaphore.wait_until_unwatched(calls).await;
}

async fn a_waiter_polls_without_a_working_watch(fixture: &Fixture, calls: &ProxiedCalls) {
    let refusal = |reason| CallFault::End(Failure::new(reason, "on purpose").into_status());
    let faults = [
        ("unanswered", false, CallFault::Hold(Direction::Requests)),
        ("denied", false, refusal(Reason::PermissionDenied)),
        ("unavailable", false, refusal(Reason::NoLeader)),
        ("evicted", true, refusal(Reason::Limit)),
        ("ended", true, CallFault::End(Status::ok(""))),
    ];
    let steps = faults.iter().map(async |(what, has_answered, fault)| {
        meets_deadline(&format!("a watch that is {what}"), async || {
            let semaphore @ Semaphore { name, prefix, .. } = &Semaphore::occupied(fixture).await;
            let (driver, inject) = (&fixture.driver, || {
                calls.inject("Watch", prefix, fault.clone())
            });
            let warnings = driver.warnings("");
            let waiter = if *has_answered {
                let waiter = semaphore.watching_waiter(fixture, calls).await;
                inject();
                waiter
            } else {
                inject();
                driver.request_slot(name, 2, LONG, LONG)
            };
            calls.wait_for(1, "Watch", prefix).await;
            let (lists, started) = (calls.count("List", prefix), Instant::now());
            calls.wait_for(lists + 6, "List", prefix).await;
            let elapsed = started.elapsed();
            semaphore.hand_over(fixture, calls, &waiter).await;
            assert_eq!(calls.count("Watch", prefix), 1, "watches that are {what}");
            // With one List a second, this takes at least 5 s.
            match driver.warnings("") - warnings {
                0 if (POLL * 3..POLL * 40).contains(&elapsed) => Ok(()),
                count => Err(format!("6 Lists took {elapsed:?}, with {count} warnings")),
            }
        })
        .await;
    });
    join_all(steps).await;
}

/// With pauses from 100 ms, it would ask six times.
async fn a_waiter_far_behind_asks_rarely(
    fixture @ Fixture { driver, .. }: &Fixture,
    calls: &ProxiedCalls,
) {
    const AHEAD: u32 = 100;
    let queue = &queue_lock("crowded");
    fixture.occupy(queue).await;
    let mut others = JoinSet::new();
    for number in 1..AHEAD {
        let node = fixture.cluster.client(1).with_deadline(LONG);
        let request = AcquireRequest {
            resource: queue.clone(),
            holder: format!("waiter {number}"),
            ttl_ms: 5_000,
            wait_ms: 600_000,
            ..AcquireRequest::default()
        };
        others.spawn(async move { node.acquire(request).await });
    }
    fixture.wait_for_waiters(queue, AHEAD - 1).await;
    meets_deadline("a waiter far behind", async || {
        let before = calls.count("Inspect", queue);
        let waiter = fixture.enqueue_for_slot(driver, "crowded", 1, AHEAD).await;
        sleep(POLL * 12).await;
        let inspects = calls.count("Inspect", queue) - before;
        driver.send("cancel", &waiter);
        driver.expect(&waiter, "cancelled").await;
        fixture.wait_for_waiters(queue, AHEAD - 1).await;
        match inspects {
            0..=2 => Ok(()),
            _ => Err(format!("it asked {inspects} times for its position")),
        }
    })
    .await;
}

/// A waiter with as many callers of its client ahead as there are slots has no spare slot, and need not ask.
async fn a_client_counts_its_own_waiters(
    fixture @ Fixture { driver, .. }: &Fixture,
    calls: &ProxiedCalls,
) {
    let (name, queue) = ("own", &queue_lock("own"));
    fixture.occupy(queue).await;
    let first = fixture.enqueue_for_slot(driver, name, 1, 1).await;
    let lists = calls.count("List", "own/slots/");
    let second = fixture.enqueue_for_slot(driver, name, 1, 2).await;
    sleep(POLL * 3).await;
    assert_eq!(calls.count("List", "own/slots/"), lists);
    let inspects = calls.of("Inspect", queue).into_iter();
    let askers = inspects.map(|call| call.request::<InspectRequest>().holder);
    assert!(askers.collect::<HashSet<_>>().len() <= 1, "both have asked");

    // Waiters that have left no longer count.
    for waiter in [first, second] {
        driver.send("cancel", &waiter);
        driver.expect(&waiter, "cancelled").await;
    }
    fixture.wait_for_waiters(queue, 0).await;
    fixture.vacate(queue).await;
    let requests = calls.count("Acquire", queue);
    let id = driver.request_slot(name, 1, LONG, LONG);
    driver.expect(&id, "held").await;
    assert_eq!(calls.count("Acquire", queue), requests);
}
