//! What the fences of both sides mean to a real guard.

use super::caller::{Caller, SIDES, Side, token_of};
use crate::languages::{fixture::Fixture, slot_marks::Database};

/// The stale holders are revoked, and have not noticed it.
pub(in crate::languages) async fn a_guard_refuses_only_stale_holders(fixture: &Fixture) {
    let database = &mut Database::new().await;
    let exclusive = Caller::new(fixture, Side::Exclusive);
    let workers = [Side::Shared; 3].map(|side| exclusive.another(side));
    let (older, newer) = (workers[0].hold().await, workers[1].hold().await);
    for live in [&newer, &older] {
        assert!(
            admits(database, live).await,
            "a live shared holder is refused: {live:?}"
        );
    }

    for stale in [&older, &newer] {
        fixture.revoke(&stale[0].0).await;
    }
    let fences = exclusive.hold().await;
    assert!(
        admits(database, &fences).await,
        "the live exclusive holder is refused"
    );
    for stale in [&older, &newer] {
        assert!(
            !admits(database, stale).await,
            "a stale shared holder is admitted: {stale:?}"
        );
    }

    let grant = exclusive.wait_for_grant().await;
    fixture.revoke(&grant.resource).await;
    let live = workers[2].hold().await;
    assert!(
        admits(database, &live).await,
        "a live shared holder is refused: {live:?}"
    );
    assert!(
        !admits(database, &fences).await,
        "the stale exclusive holder is admitted"
    );
    for stale in [&workers[0], &exclusive] {
        assert_eq!(fixture.driver.release(&stale.id).await["reason"], "revoked");
    }

    let resources = SIDES
        .into_iter()
        .flat_map(|side| side.resources(&exclusive.name));
    let mut expected: Vec<_> = resources
        .map(|resource| (resource, token_of(&grant)))
        .collect();
    expected.sort();
    assert_eq!(fences, expected);
}

async fn admits(database: &mut Database, fences: &[(String, u64)]) -> bool {
    let tokens = fences
        .iter()
        .map(|(resource, token)| (resource.as_str(), *token));
    database.admits(&tokens.collect::<Vec<_>>()).await
}
