//! Clients of all languages share semaphores, sets of resources and tickets.

use std::{
    cell::{Cell, RefCell},
    time::{Duration, Instant},
};

use fencepost_testing::{nodes::Cluster, rng::Rng, waiting::wait_until};
use futures_util::future::join_all;
use tokio::time::sleep;

use super::{
    commands::{KEEP, LONG, queue_lock, token, unique},
    driver::Driver,
    failover::{Fault, inject, repair},
    fixture::Fixture,
    language::{ALL, RUST},
    owners::an_owner_recovers_its_lock,
    several::{SORTED, in_order},
    trials::meets_deadline,
};

const SLOTS: u32 = 3;

/// A slow election can end such a lease.
const TTL: Duration = Duration::from_secs(2);

/// JSON libraries escape different ones of these characters.
const ESCAPED: &str = "a \"b\" \\ <&> é\u{2028}🔒";

/// A time during which a client considered itself the holder of a slot.
#[derive(Debug)]
struct SlotUse {
    resource: String,
    token: u64,
    from: Instant,
    until: Instant,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn all_languages_share_semaphores_resources_and_tickets() {
    let cluster = Cluster::new(3).await;
    let endpoints = cluster.endpoints();
    let mut fixture = Fixture::new(RUST, &endpoints, cluster).await;
    let drivers = join_all(ALL.map(|language| language.start(&endpoints))).await;
    waiters_are_served_in_order(&fixture, &drivers).await;
    opposite_orders_do_not_deadlock(&fixture, &drivers).await;
    overlapping_sets_do_not_deadlock(&drivers).await;
    tickets_move_between_all_languages(&drivers).await;
    one_of_all_languages_resumes_a_ticket(&drivers).await;
    tickets_move_to_the_command_line_and_back(&fixture, &drivers).await;
    let uses = contend_while_leaders_fail(&mut fixture, &drivers).await;
    check_uses(&uses);
}

async fn waiters_are_served_in_order(fixture: &Fixture, drivers: &[Driver]) {
    meets_deadline("waiters of all languages", async || {
        let name = unique("ordered");
        let slot = format!("{name}/slots/1");
        fixture.occupy(&format!("{name}/slots/0")).await;
        fixture.occupy(&slot).await;
        let mut waiters = Vec::new();
        for (ahead, driver) in (0..).zip(drivers) {
            waiters.push(fixture.enqueue_for_slot(driver, &name, 2, ahead).await);
        }
        fixture.vacate(&slot).await;
        for (driver, waiter) in drivers.iter().zip(&waiters) {
            let granted = fixture.wait_for_token(&slot).await;
            fixture.kept_position(&queue_lock(&name))?;
            assert_eq!(token(&driver.expect(waiter, "held").await), granted);
            driver.release_held(waiter).await;
        }
        Ok(())
    })
    .await;
}

/// All clients wait for the first resource of a pair. One that sorts differently would hold the second meanwhile.
async fn opposite_orders_do_not_deadlock(fixture: &Fixture, drivers: &[Driver]) {
    for pair in SORTED.windows(2) {
        fixture.occupy(pair[0]).await;
        let holds = (0..).zip(drivers).map(async |(number, driver)| {
            let resources = [pair[number % 2], pair[1 - number % 2]];
            let id = driver.request_all(&resources, LONG, LONG);
            driver.expect(&id, "held_all").await;
            driver.release_held(&id).await;
        });
        let start = async {
            let count = drivers.len().try_into().unwrap();
            fixture.wait_for_waiters(pair[0], count).await;
            assert_eq!(fixture.inspect(pair[1]).await.grant, None);
            fixture.vacate(pair[0]).await;
        };
        tokio::join!(join_all(holds), start);
    }
}

/// Each client begins with another resource, so they race for the shared ones.
async fn overlapping_sets_do_not_deadlock(drivers: &[Driver]) {
    let [a, b, c] = &in_order();
    let holds = drivers.iter().map(async |driver| {
        for _ in 0..3 {
            let id = driver.request_all(&[&unique("own"), a, b, c], LONG, LONG);
            driver.expect(&id, "held_all").await;
            driver.release_held(&id).await;
        }
    });
    join_all(holds).await;
}

async fn tickets_move_between_all_languages(drivers: &[Driver]) {
    let senders = drivers.iter().map(async |sender| {
        for receiver in drivers {
            let resource = unique(ESCAPED);
            let (id, held) = receiver.resume(&sender.new_ticket(&resource).await).await;
            assert_eq!(held["resource"], resource);
            let ticket = receiver.detach(&id, KEEP).await;
            receiver.end_detached(&id).await;
            assert!(sender.release_ticket(&ticket).await);
            an_owner_recovers_its_lock(sender, receiver, &resource).await;
        }
    });
    join_all(senders).await;
}

async fn one_of_all_languages_resumes_a_ticket(drivers: &[Driver]) {
    let ticket = drivers[0].new_ticket("duplicated").await;
    let resume = async |driver: &Driver| driver.next(&driver.request_resume(&ticket, LONG)).await;
    let mut events = join_all(drivers.iter().map(resume)).await;
    events.retain(|event| event["reason"] != "used");
    assert!(
        matches!(&events[..], [only] if only["event"] == "held"),
        "{events:?}"
    );
}

async fn tickets_move_to_the_command_line_and_back(fixture: &Fixture, drivers: &[Driver]) {
    let run = async |arguments: &[&str]| {
        let output = fixture.cluster.run_command(arguments).await;
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    for driver in drivers {
        let resource = &unique(ESCAPED);
        let ticket = driver.new_ticket(resource).await;
        let resumed = run(&["resume", &ticket, "--ttl", "30m", "--quiet"]).await;
        // The output has a line end.
        let ticket = run(&["detach", resource, resumed.trim(), "--keep", "20m"]).await;
        let (id, held) = driver.resume(&ticket).await;
        assert!(token(&held) > resumed.trim().parse().unwrap());
        run(&["release", "--ticket", &driver.detach(&id, KEEP).await]).await;
        assert_eq!(fixture.token_of(resource).await, None);
    }
}

async fn contend_while_leaders_fail(fixture: &mut Fixture, drivers: &[Driver]) -> Vec<SlotUse> {
    let (uses, is_over) = (RefCell::new(Vec::new()), Cell::new(false));
    let holds: Vec<_> = drivers.iter().map(|_| Cell::new(0)).collect();
    let contenders = (1..).zip(drivers.iter().zip(&holds));
    let contenders = contenders.map(async |(seed, (driver, holds))| {
        let mut rng = Rng::new(seed);
        while !is_over.get() {
            let slot_use = use_slot(driver, &mut rng).await;
            uses.borrow_mut().extend(slot_use);
            holds.set(holds.get() + 1);
        }
    });
    let faults = async {
        for fault in [Fault::KilledLeader, Fault::FrozenLeader].repeat(2) {
            let leader = fixture.cluster.wait_until_ready().await;
            inject(fixture, fault, leader);
            holds.iter().for_each(|count| count.set(0));
            // The first hold may have begun under the old leader.
            wait_until("each language holds a slot twice", || {
                holds.iter().all(|count| count.get() >= 2)
            })
            .await;
            repair(fixture, fault).await;
        }
        is_over.set(true);
    };
    tokio::join!(join_all(contenders), faults);
    uses.into_inner()
}

/// Returns `None` if the slot was lost before its first check.
async fn use_slot(driver: &Driver, rng: &mut Rng) -> Option<SlotUse> {
    let id = driver.request_slot("pool", SLOTS, TTL, LONG);
    let held = driver.expect(&id, "held").await;
    let (from, mut until) = (Instant::now(), None);
    for _ in 0..=rng.below(5) {
        sleep(rng.millis(50, 150)).await;
        let now = Instant::now();
        if driver.check(&id).await {
            until = Some(now);
        }
    }
    driver.release(&id).await;
    Some(SlotUse {
        resource: held["resource"].as_str().unwrap().to_owned(),
        token: token(&held),
        from,
        until: until?,
    })
}

fn check_uses(uses: &[SlotUse]) {
    let at = |moment| {
        let is_active = |other: &&SlotUse| (other.from..=other.until).contains(&moment);
        uses.iter().filter(is_active).count()
    };
    let most = uses.iter().map(|slot_use| at(slot_use.from)).max();
    assert_eq!(most, Some(SLOTS as usize), "holders at once: {uses:#?}");
    for earlier in uses {
        let is_later =
            |other: &&SlotUse| other.resource == earlier.resource && other.token > earlier.token;
        for later in uses.iter().filter(is_later) {
            assert!(earlier.until < later.from, "{earlier:?} and {later:?}");
        }
    }
}
