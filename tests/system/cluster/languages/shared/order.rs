//! Which callers work together, and which wait.

use fencepost_testing::waiting::wait_until;

use super::caller::{Caller, Side, token_of};
use crate::languages::{
    commands::{LONG, NO_WAIT},
    fixture::{Backend, Fixture},
    trials::meets_deadline,
};

/// Two shared holders work. Three exclusive callers arrive, and then a late shared one.
pub(super) async fn the_sides_take_turns(fixture @ Fixture { driver, .. }: &Fixture<impl Backend>) {
    meets_deadline("the order of exclusive holders", async || {
        let late = Caller::new(fixture, Side::Shared);
        let workers = [Side::Shared; 2].map(|side| late.another(side));
        let [first, second, third] = [Side::Exclusive; 3].map(|side| late.another(side));
        for worker in &workers {
            worker.hold().await;
        }
        first.request(LONG);
        let grant = first.wait_for_grant().await;
        for (waiter, position) in [(&second, 1), (&third, 2)] {
            waiter.request(LONG);
            fixture.wait_for_waiters(&grant.resource, position).await;
        }
        late.request(LONG);
        late.wait_for_grant_above(token_of(&grant)).await;

        for worker in &workers {
            first.assert_waits().await;
            driver.release_held(&worker.id).await;
        }
        assert_eq!(first.expect_held().await[0].1, token_of(&grant));
        late.assert_waits().await;
        driver.release_held(&first.id).await;
        // The exclusive resource is never free, but its next grant has a higher token.
        late.expect_held().await;
        second.assert_waits().await;
        driver.release_held(&late.id).await;
        wait_until("an exclusive caller works", || {
            second.has_started() || third.has_started()
        })
        .await;
        if third.has_started() {
            return Err("the second exclusive caller lost its position".into());
        }
        for holder in [&second, &third] {
            holder.expect_held().await;
            driver.release_held(&holder.id).await;
        }
        Ok(())
    })
    .await;
}

pub(super) async fn other_names_are_ignored(fixture: &Fixture<impl Backend>, side: Side) {
    let caller = Caller::new(fixture, side);
    let name = &caller.name;
    for end in ["/exclusive/0", "/shared"] {
        fixture.occupy(&format!("{name}{end}")).await;
    }
    for slot in ["", "256", "01", "+0", "-1", "0x", "0/shared/0", "\u{661}"] {
        fixture.occupy(&format!("{name}/shared/{slot}")).await;
    }
    caller.request(NO_WAIT);
    caller.expect_held().await;
    fixture.driver.release_held(&caller.id).await;
    caller.wait_until_side_is_free().await;
}
