//! What `/proc` says about the processes below this one. Only Linux has it, so other systems know none.

use nix::unistd::{self, getpgid, getsid};
use rustix::process::{Pid, RawPid};

#[cfg(not(target_os = "linux"))]
pub(super) use elsewhere::{children, name, stop_count};
#[cfg(target_os = "linux")]
pub(super) use linux::{children, name, stop_count};

/// Returns `roots` and their descendants, parents first. It goes from a parent to a child only if `follows` says so.
pub(super) fn walk(mut roots: Vec<Pid>, follows: impl Fn(Pid, Pid) -> bool) -> Vec<Pid> {
    let mut found = Vec::new();
    while let Some(parent) = roots.pop() {
        found.push(parent);
        let children = children(parent).into_iter().flatten();
        roots.extend(children.filter(|child| follows(parent, *child)));
    }
    found
}

/// Returns the session of `pid`. It is 0 if its leader is outside the container, for which `rustix` panics.
pub(super) fn session(pid: Pid) -> Option<RawPid> {
    Some(getsid(Some(for_nix(pid))).ok()?.as_raw())
}

pub(super) fn is_in_group(pid: Pid, group: Pid) -> bool {
    getpgid(Some(for_nix(pid))) == Ok(for_nix(group))
}

fn for_nix(pid: Pid) -> unistd::Pid {
    unistd::Pid::from_raw(pid.as_raw_pid())
}

#[cfg(target_os = "linux")]
mod linux {
    use std::collections::BTreeMap;
    use std::sync::{LazyLock, Mutex};

    use procfs::process::{Process, all_processes};
    use rustix::process::{Pid, RawPid, getpid};

    /// How many PID namespaces lie between that of `/proc` and ours. It is 0, except after `unshare --pid` without a new `/proc`.
    static DEPTH: LazyLock<usize> = LazyLock::new(|| match Process::myself() {
        Ok(own) if own.pid != getpid().as_raw_pid() => ids(&own).len().saturating_sub(1),
        _ => 0,
    });

    /// The numbers that such a `/proc` has for the children that were listed so far.
    static OUTER_IDS: Mutex<BTreeMap<RawPid, RawPid>> = Mutex::new(BTreeMap::new());

    /// False if the kernel was built without `CONFIG_PROC_CHILDREN`.
    static LISTS_CHILDREN: LazyLock<bool> = LazyLock::new(|| {
        let main_thread = Process::myself().and_then(|it| it.task_main_thread());
        main_thread.and_then(|it| it.children()).is_ok()
    });

    /// Returns the ids of `process` in all its namespaces, from that of `/proc` inwards.
    fn ids(process: &Process) -> Vec<RawPid> {
        let status = process.status().ok();
        status.and_then(|status| status.nspid).unwrap_or_default()
    }

    fn open(pid: Pid) -> Option<Process> {
        match *DEPTH {
            _ if pid == getpid() => Process::myself().ok(),
            0 => Process::new(pid.as_raw_pid()).ok(),
            _ => Process::new(*OUTER_IDS.lock().ok()?.get(&pid.as_raw_pid())?).ok(),
        }
    }

    /// Returns our id for the process that has this `number` in `/proc`.
    fn own_id(number: RawPid) -> Option<Pid> {
        if *DEPTH == 0 {
            return Pid::from_raw(number);
        }
        let id = *ids(&Process::new(number).ok()?).get(*DEPTH)?;
        OUTER_IDS.lock().ok()?.insert(id, number);
        Pid::from_raw(id)
    }

    /// Returns the children of all threads of `pid`, also those that have exited and are not yet reaped.
    pub(in crate::commands::hold) fn children(pid: Pid) -> Option<Vec<Pid>> {
        let process = open(pid)?;
        match *LISTS_CHILDREN {
            true => listed_children(&process),
            false => searched_children(&process),
        }
    }

    fn listed_children(parent: &Process) -> Option<Vec<Pid>> {
        let threads = parent.tasks().ok()?.flatten();
        let children = threads.flat_map(|thread| thread.children().unwrap_or_default());
        let pids = children.filter_map(|pid| own_id(pid.cast_signed()));
        Some(pids.collect())
    }

    fn searched_children(parent: &Process) -> Option<Vec<Pid>> {
        let all = all_processes().ok()?.flatten();
        let children = all.filter(|it| it.stat().is_ok_and(|stat| stat.ppid == parent.pid));
        Some(children.filter_map(|it| own_id(it.pid)).collect())
    }

    pub(in crate::commands::hold) fn name(pid: Pid) -> Option<String> {
        Some(open(pid)?.stat().ok()?.comm)
    }

    /// Returns a number if a signal or a debugger has stopped `pid`. It changes if the process runs between two stops, as
    /// it does below `strace`.
    pub(in crate::commands::hold) fn stop_count(pid: Pid) -> Option<u64> {
        let process = open(pid)?;
        let switches = || process.status().ok()?.voluntary_ctxt_switches;
        matches!(process.stat().ok()?.state, 'T' | 't').then(|| switches().unwrap_or_default())
    }

    #[cfg(test)]
    mod tests {
        use std::process::{Command, Stdio};

        use super::*;

        #[test]
        fn a_search_finds_the_children_that_the_kernel_lists() {
            let mut shell = Command::new("sh");
            shell.args(["-c", "exec 3<&0; cat <&3 & cat <&3 & echo; wait"]);
            let shell = shell.stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut shell = shell.spawn().unwrap();
            std::io::Read::read_exact(shell.stdout.as_mut().unwrap(), &mut [0]).unwrap();
            let process = open(Pid::from_child(&shell)).unwrap();
            let [listed, searched] = [listed_children, searched_children].map(|find| {
                let mut pids = find(&process).unwrap();
                pids.sort_by_key(|pid| pid.as_raw_pid());
                pids
            });
            shell.wait().unwrap();
            assert_eq!((searched.len(), searched), (2, listed));
        }
    }
}

#[cfg(not(target_os = "linux"))]
mod elsewhere {
    use rustix::process::Pid;

    pub(in crate::commands::hold) fn children(_pid: Pid) -> Option<Vec<Pid>> {
        None
    }

    pub(in crate::commands::hold) fn name(_pid: Pid) -> Option<String> {
        None
    }

    pub(in crate::commands::hold) fn stop_count(_pid: Pid) -> Option<u64> {
        None
    }
}
