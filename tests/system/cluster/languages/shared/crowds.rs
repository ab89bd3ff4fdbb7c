//! Locks with few free slots, or none.

use fencepost_testing::waiting::TIMEOUT;
use futures_util::future::join_all;

use super::caller::{Caller, SLOTS, Side, assert_mentions};
use crate::languages::{
    commands::{LONG, NO_WAIT},
    fixture::Fixture,
    language::reserve_core,
};

pub(super) async fn the_last_free_slot_is_found(fixture: &Fixture) {
    let last = Caller::new(fixture, Side::Shared);
    let mut slots = Side::Shared.resources(&last.name);
    let free = slots.pop().unwrap();
    let node = fixture.cluster.client(1).with_deadline(TIMEOUT);
    for batch in slots.chunks(32) {
        let tokens = join_all(batch.iter().map(|slot| node.try_grant(slot, 600_000))).await;
        assert!(tokens.iter().all(Option::is_some));
    }
    last.request(NO_WAIT);
    assert_eq!(last.expect_held().await[0].0, free);

    let surplus = last.another(Side::Shared);
    surplus.request(NO_WAIT);
    let refused = fixture.driver.expect(&surplus.id, "not_acquired").await;
    assert_mentions(&refused, &surplus.name);
}

/// Behind an exclusive holder, some callers watch, some poll, and the rest wait for a slot.
pub(super) async fn more_callers_than_slots_all_finish(fixture @ Fixture { driver, .. }: &Fixture) {
    let _core = reserve_core().await;
    let exclusive = Caller::new(fixture, Side::Exclusive);
    exclusive.hold().await;
    let callers: Vec<_> = (0..300).map(|_| exclusive.another(Side::Shared)).collect();
    for caller in &callers {
        caller.request(LONG);
    }
    // Callers choose at random, so a few slots may stay free.
    let crowded = callers[0].wait_for_grants("is nearly full", |grants| {
        (grants.len() >= SLOTS * 9 / 10).then_some(())
    });
    crowded.await;
    join_all(callers.iter().map(Caller::assert_waits)).await;
    driver.release_held(&exclusive.id).await;
    let jobs = callers.iter().map(async |caller| {
        caller.expect_held().await;
        assert_eq!(driver.release(&caller.id).await["lost"], false);
    });
    join_all(jobs).await;
    callers[0].wait_until_side_is_free().await;
}
