//! Reaps processes of the command whose parent has ended. Only Linux lets `hold` adopt them; elsewhere, init does.

#[cfg(not(target_os = "linux"))]
pub(super) use elsewhere::{adopt, reap, reap_group};
#[cfg(target_os = "linux")]
pub(super) use linux::{adopt, reap, reap_group};

#[cfg(target_os = "linux")]
mod linux {
    use nix::sys::wait::{self, Id, WaitPidFlag};
    use rustix::process::{Pid, WaitId, WaitIdOptions, getpid, set_child_subreaper, waitid};

    const EXITED: WaitIdOptions = WaitIdOptions::EXITED.union(WaitIdOptions::NOHANG);

    /// Makes this process the new parent of orphans.
    pub(in crate::commands::hold) fn adopt() {
        let _ = set_child_subreaper(Some(getpid()));
    }

    /// Reaps orphans that have exited, which would otherwise stay as zombies. `children` are the direct
    /// children; other code waits for them.
    pub(in crate::commands::hold) fn reap(children: &[Pid]) {
        // `WNOWAIT` leaves the direct children to the code that waits for them.
        let look = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
        while let Ok(exited) = wait::waitid(Id::All, look) {
            let pid = exited.pid().and_then(|pid| Pid::from_raw(pid.as_raw()));
            let Some(orphan) = pid.filter(|pid| !children.contains(pid)) else {
                return;
            };
            let _ = waitid(WaitId::Pid(orphan), EXITED);
        }
    }

    /// Reaps all members of a process group that have exited.
    pub(in crate::commands::hold) fn reap_group(group: Pid) {
        while let Ok(Some(_)) = waitid(WaitId::Pgid(Some(group)), EXITED) {}
    }
}

#[cfg(not(target_os = "linux"))]
mod elsewhere {
    use rustix::process::Pid;

    pub(in crate::commands::hold) fn adopt() {}

    pub(in crate::commands::hold) fn reap(_children: &[Pid]) {}

    pub(in crate::commands::hold) fn reap_group(_group: Pid) {}
}
