//! Shared locks. Most steps run once for each side, with a new lock.

mod arguments;
mod caller;
mod crowds;
mod ending;
mod marks;
mod order;
mod plain;
mod reads;
mod start;
mod watches;

use futures_util::future::join_all;

pub(super) use self::{
    arguments::{
        a_denied_hold_names_the_prefix, a_holder_cannot_detach, a_worker_needs_the_right_to_read,
    },
    caller::{Caller, SIDES, Side},
    marks::a_guard_refuses_only_stale_holders,
    reads::{a_grant_just_after_is_ignored, a_grant_just_before_is_seen},
};
use super::{
    commands::LONG,
    fixture::{Backend, Fixture},
    language::Language,
};

pub(super) async fn shared_locks(language: Language) {
    let fixture = &Fixture::with_nodes(language.with_timeout(LONG), 1).await;
    arguments::likely_mistakes_cause_one_warning(fixture).await;
    without_a_network(fixture).await;
    tokio::join!(
        start::the_minimum_begins_with_the_work(fixture),
        a_guard_refuses_only_stale_holders(fixture),
        on_both_sides(|side| start::the_maximum_begins_with_the_work(fixture, side)),
    );
    ending::paused_callers_start_again(fixture).await;
    crowds::the_last_free_slot_is_found(fixture).await;
    crowds::more_callers_than_slots_all_finish(fixture).await;
    ending::closing_leaves_no_grant(fixture).await;
}

pub(super) async fn without_a_network(fixture: &Fixture<impl Backend>) {
    order::the_sides_take_turns(fixture).await;
    on_both_sides(|side| order::other_names_are_ignored(fixture, side)).await;
    on_both_sides(|side| ending::a_refusal_names_the_earliest_holder(fixture, side)).await;
    ending::a_refusal_names_another_exclusive_holder(fixture).await;
    on_both_sides(|side| ending::a_cancellation_leaves_no_grant(fixture, side)).await;
    on_both_sides(|side| ending::a_revocation_ends_the_wait(fixture, side)).await;
    on_both_sides(|side| a_holder_cannot_detach(fixture, side)).await;
}

pub(super) async fn shared_beside_plain(language: Language) {
    let mut fixture = Fixture::with_nodes(language.with_timeout(LONG), 3).await;
    beside_a_plain_lock(&fixture).await;
    plain::refusals_delay_no_other_call(&mut fixture).await;
}

pub(super) async fn beside_a_plain_lock(fixture: &Fixture<impl Backend>) {
    on_both_sides(|side| plain::a_plain_request_is_refused(fixture, side)).await;
    on_both_sides(|side| plain::a_caller_waits_for_a_plain_holder(fixture, side)).await;
    on_both_sides(|side| plain::a_plain_holder_is_no_busy_lock(fixture, side)).await;
    on_both_sides(|side| plain::a_finished_job_refuses_nothing(fixture, side)).await;
}

pub(super) async fn pending_revocations(fixture: &Fixture) {
    on_both_sides(|side| ending::a_pending_revocation_ends_the_wait(fixture, side)).await;
    on_both_sides(|side| ending::a_revoked_holder_is_awaited(fixture, side)).await;
}

pub(super) async fn calls_for_shared_locks(language: Language) {
    let language = language.with_timeout(LONG).with_argument("--events");
    let (fixture, proxy) = &Fixture::with_single_calls(language).await;
    let calls = proxy.calls();
    // These steps count all calls of the client, so nothing runs beside them.
    arguments::bad_arguments_cause_no_call(fixture, proxy).await;
    for side in SIDES {
        reads::a_free_hold_is_a_grant_and_then_a_read(fixture, proxy, side).await;
    }
    on_both_sides(|side| a_grant_just_before_is_seen(fixture, calls, side)).await;
    on_both_sides(|side| a_grant_just_after_is_ignored(fixture, calls, side)).await;
    reads::all_pages_count(fixture, calls).await;
    on_both_sides(|side| reads::only_the_first_read_has_the_token(fixture, calls, side)).await;
    on_both_sides(|side| start::a_listener_hears_only_the_result(fixture, calls, side)).await;
    on_both_sides(|side| watches::an_event_alone_starts_the_work(fixture, calls, side)).await;
    watches::any_reliance_on_a_read_needs_a_renewal(fixture, calls).await;
    on_both_sides(|side| watches::a_seen_expiry_starts_again(fixture, calls, side)).await;
    on_both_sides(|side| watches::an_unseen_expiry_starts_again(fixture, calls, side)).await;
    on_both_sides(|side| watches::reads_replace_a_faulty_watch(fixture, calls, side)).await;
    on_both_sides(|side| reads::a_denied_read_leaves_no_grant(fixture, calls, side)).await;
    on_both_sides(|side| reads::a_hung_read_delays_no_end(fixture, calls, side)).await;
    on_both_sides(|side| reads::a_failed_read_proves_nothing(fixture, calls, side)).await;
}

async fn on_both_sides<F: Future<Output = ()>>(step: impl FnMut(Side) -> F) {
    join_all(SIDES.map(step)).await;
}
