//! Whether the shared lock or the semaphore of a name is in use: one of its resources has a grant or a waiter.

use fencepost_core::{
    parts::{SEMAPHORE_SLOTS_MAX, SHARED_NAME_CHARS_MAX, SHARED_SLOTS},
    resource::ResourceName,
};
use fencepost_issuer::Machine;

/// Each plain acquire calls this. Usually no lock is below a name, and the first search shows that.
pub(in crate::api) fn is_shared_lock_in_use(machine: &Machine, name: &str) -> bool {
    has_any(machine, &[name, "/"].concat())
        && name.chars().count() <= SHARED_NAME_CHARS_MAX
        && (is_taken(machine, [name, "/exclusive"].concat())
            || has_slots(machine, &[name, "/shared/"].concat(), SHARED_SLOTS))
}

pub(in crate::api) fn is_semaphore_in_use(machine: &Machine, name: &str) -> bool {
    is_taken(machine, [name, "/slots/queue"].concat())
        || has_slots(machine, &[name, "/slots/"].concat(), SEMAPHORE_SLOTS_MAX)
}

/// Returns whether a resource that consists of `prefix` and a number below `slots` is taken.
fn has_slots(machine: &Machine, prefix: &str, slots: u32) -> bool {
    has_any(machine, prefix) && (0..10).any(|digit| has_slot(machine, prefix, slots, digit))
}

/// Returns whether a slot whose number begins with the digits of `slot` is taken. It searches digit by digit, because
/// any number of ordinary locks may have the prefix of the slots.
fn has_slot(machine: &Machine, prefix: &str, slots: u32, slot: u32) -> bool {
    let resource = format!("{prefix}{slot}");
    let mut longer = (slot * 10..slot * 10 + 10).filter(|next| (10..slots).contains(next));
    has_any(machine, &resource)
        && (is_taken(machine, resource)
            || longer.any(|next| has_slot(machine, prefix, slots, next)))
}

/// Returns whether a resource whose name starts with `prefix` has a grant or a waiter.
fn has_any(machine: &Machine, prefix: &str) -> bool {
    machine.count_grants(prefix, 1) > 0 || machine.queue_lens(prefix).next().is_some()
}

fn is_taken(machine: &Machine, resource: String) -> bool {
    ResourceName::new(resource)
        .is_ok_and(|it| machine.inspect(&it).is_some() || machine.queue_len(&it) > 0)
}
