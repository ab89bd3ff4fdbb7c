//! Ends this process when its parent ends, even if the parent is killed by SIGKILL.

use std::os::unix::process::parent_id;

use crate::output::exit::{Failure, UNEXPECTED};

/// Asks the kernel to kill this process when `parent`, the process that started it, ends. The setting
/// survives an exec. Only Linux supports it; elsewhere this only checks that the parent still runs.
pub(crate) fn kill_with_parent(parent: u32) -> Result<(), Failure> {
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))
        .map_err(|error| Failure::new(UNEXPECTED, format_args!("prctl failed: {error}")))?;
    // The parent may have ended before the call above.
    require_parent(parent)
}

/// Fails without a message if `parent` has ended.
pub(crate) fn require_parent(parent: u32) -> Result<(), Failure> {
    match parent_id() == parent {
        true => Ok(()),
        false => Err(Failure::silent(UNEXPECTED)),
    }
}
