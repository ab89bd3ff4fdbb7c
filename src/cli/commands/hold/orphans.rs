//! Adopts and reaps processes whose parent has ended. Only Linux lets a process adopt them; elsewhere, init does.

use std::sync::OnceLock;

use rustix::{
    io::Errno,
    process::{Pid, WaitId, WaitIdOptions, waitid},
};

static IS_ADOPTING: OnceLock<bool> = OnceLock::new();

/// Makes this process a subreaper: the new parent of all orphans among its descendants.
pub(super) fn adopt() {
    #[cfg(target_os = "linux")]
    IS_ADOPTING.get_or_init(|| {
        rustix::process::set_child_subreaper(Some(rustix::process::getpid())).is_ok()
    });
}

/// Whether [`adopt`] has succeeded.
pub(super) fn is_adopting() -> bool {
    IS_ADOPTING.get() == Some(&true)
}

/// Whether this process has any child, also one that has exited and is not yet reaped.
pub(super) fn has_children() -> bool {
    let look = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    !matches!(waitid(WaitId::All, look), Err(Errno::CHILD))
}

/// Reaps children that have exited, which would otherwise stay as zombies. Other code waits for the `helpers`.
#[cfg(target_os = "linux")]
pub(super) fn reap(helpers: &[Pid]) {
    use nix::sys::wait::{self, Id, WaitPidFlag};
    // `WNOWAIT` leaves a helper to the code that waits for it.
    let look = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    while let Ok(exited) = wait::waitid(Id::All, look) {
        let pid = exited.pid().and_then(|pid| Pid::from_raw(pid.as_raw()));
        let Some(orphan) = pid.filter(|pid| !helpers.contains(pid)) else {
            return;
        };
        let exited = WaitIdOptions::EXITED | WaitIdOptions::NOHANG;
        let _ = waitid(WaitId::Pid(orphan), exited);
    }
}

#[cfg(not(target_os = "linux"))]
pub(super) fn reap(_helpers: &[Pid]) {}
