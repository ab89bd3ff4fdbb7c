//! Names processes in messages. It shows no arguments, because they may contain secrets.

use std::process::Command;

use rustix::process::Pid;

use super::process_tree;

/// A longer list would hide the rest of its message.
const NAMED_MAX: usize = 10;

/// Returns a list such as `gzip 4711, sleep 4712`. Without `/proc`, `pids` is empty, and `ps` finds the members of `group`.
pub(super) fn list(mut pids: Vec<Pid>, group: Pid) -> String {
    pids.sort_by_key(|pid| pid.as_raw_pid());
    let mut names = match cfg!(target_os = "linux") {
        true => pids.into_iter().map(from_proc).collect(),
        false => from_ps(group).unwrap_or_default(),
    };
    if names.is_empty() {
        return format!("process group {}", group.as_raw_nonzero());
    }
    if names.len() > NAMED_MAX {
        let others = names.split_off(NAMED_MAX).len();
        names.push(format!("and {others} more"));
    }
    names.join(", ")
}

/// The option `hidepid` hides the names of other users' processes.
fn from_proc(pid: Pid) -> String {
    let program = process_tree::name(pid).unwrap_or_else(|| "process".to_owned());
    format!("{program} {}", pid.as_raw_pid())
}

fn from_ps(group: Pid) -> Option<Vec<String>> {
    let arguments = ["-A", "-o", "pgid=", "-o", "pid=", "-o", "ucomm="];
    let output = Command::new("/bin/ps").args(arguments).output().ok()?;
    let group = group.as_raw_nonzero().to_string();
    let table = String::from_utf8_lossy(&output.stdout);
    let members = table.lines().filter_map(|line| {
        let (of_group, rest) = line.trim().split_once(' ')?;
        let (pid, program) = rest.trim_start().split_once(' ')?;
        (of_group == group).then(|| format!("{} {pid}", program.trim_start()))
    });
    Some(members.collect())
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::CommandExt as _;

    use super::*;

    #[test]
    #[ignore = "needs ps"]
    fn ps_names_the_members_of_a_group() {
        let mut sleep = Command::new("sleep");
        let mut sleep = sleep.arg("60").process_group(0).spawn().unwrap();
        let names = from_ps(Pid::from_child(&sleep));
        sleep.kill().unwrap();
        sleep.wait().unwrap();
        assert_eq!(names, Some(vec![format!("sleep {}", sleep.id())]));
    }
}
