//! Warns of arguments for a shared lock that are valid, but probably a mistake.

use std::sync::atomic::Ordering;

use tracing::warn;

use crate::hold::Hold;

/// Only the exclusive side can have a minimum hold.
pub(super) fn warn_of_mistakes(hold: &Hold) {
    let state = &hold.client.state;
    let given = &state.shared_lock_warnings;
    if hold.limits.at_least.is_some() && !given.minimum_hold.swap(true, Ordering::Relaxed) {
        let name = hold.resource.clone();
        state.log.write(move || {
            warn!(
                resource = name.as_str(),
                "the exclusive hold has a minimum hold, which blocks all shared holders for that time, even if this \
                 process dies while it waits: put the minimum hold on a separate plain lock, and take the exclusive \
                 side inside it"
            );
        });
    }
    if hold.resource.as_str().ends_with('/') && !given.final_slash.swap(true, Ordering::Relaxed) {
        let name = hold.resource.clone();
        state.log.write(move || {
            warn!(
                resource = name.as_str(),
                "the name of the shared lock ends with a slash, so it is a different lock from the one without it: \
                 only access rules need the slash"
            );
        });
    }
}
