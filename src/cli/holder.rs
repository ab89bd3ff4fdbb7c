//! The name of the holder.
//!
//! A holder that acquires its resource again replaces its own grant, so two jobs with one name would both run.
//! The default names are therefore unique, also in containers, where process ids and host names repeat.

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::os::unix::process::parent_id;
use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

use fencepost::process_holder;
use fencepost_core::resource::Holder;

use super::shell::quote;

#[derive(Debug, clap::Args)]
pub(crate) struct HolderOptions {
    /// Name of the holder [default: user@host:pid:suffix, which stands for the calling shell].
    ///
    /// All commands of one shell or script act as the same holder; different scripts act as different
    /// holders, also in containers.
    #[arg(long, short = 'H', env = "FENCEPOST_HOLDER", value_name = "NAME")]
    holder: Option<Holder>,
}

impl HolderOptions {
    pub(crate) fn holder(&self) -> Holder {
        self.holder.clone().unwrap_or_else(shell_holder)
    }

    /// The `--holder` option that a follow-up command needs, or nothing if the default or the environment
    /// gives the same name.
    pub(crate) fn flag(&self) -> String {
        let Some(holder) = &self.holder else {
            return match parent_id() {
                0 => format!(" --holder {}", quote(shell_holder().as_str())),
                _ => String::new(),
            };
        };
        if env::var("FENCEPOST_HOLDER").is_ok_and(|name| name == holder.as_str()) {
            return String::new();
        }
        format!(" --holder {}", quote(holder.as_str()))
    }
}

/// The default name for all commands of one shell or script, with the process id of the parent.
fn shell_holder() -> Holder {
    let pid = match parent_id() {
        // The parent is outside the container, as in `docker exec`. All such commands would have one name.
        0 => std::process::id(),
        parent => parent,
    };
    let mut hasher = DefaultHasher::new();
    ProcessIdentity::read(pid).hash(&mut hasher);
    // The parent of all services is systemd, which gives each start of a service an id.
    env::var_os("INVOCATION_ID").hash(&mut hasher);
    process_holder(pid, hasher.finish().into())
}

/// Distinguishes a process from all others with the same process id: in other containers, on other machines,
/// and at other times. It is the same each time it is read.
#[derive(Debug, Hash)]
struct ProcessIdentity {
    /// The machine, since its last start.
    boot_id: Option<String>,
    /// The container.
    pid_namespace: Option<PathBuf>,
    start_time: Option<String>,
}

impl ProcessIdentity {
    /// Reads what this system has. Only Linux has these files.
    fn read(pid: u32) -> Self {
        if !cfg!(target_os = "linux") {
            return Self {
                boot_id: None,
                pid_namespace: None,
                start_time: start_time_from_ps(pid),
            };
        }
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok();
        Self {
            boot_id: fs::read_to_string("/proc/sys/kernel/random/boot_id").ok(),
            pid_namespace: fs::read_link("/proc/self/ns/pid").ok(),
            start_time: stat.as_deref().and_then(start_time),
        }
    }
}

/// Returns the 22nd field of `/proc/PID/stat`. The second one is the name of the program in parentheses, which
/// may contain blanks and parentheses.
fn start_time(stat: &str) -> Option<String> {
    let (_, from_third) = stat.rsplit_once(") ")?;
    from_third.split(' ').nth(22 - 3).map(str::to_owned)
}

/// Returns the date and the second at which a process started.
fn start_time_from_ps(pid: u32) -> Option<String> {
    // A script may change its language or time zone between two commands.
    let mut ps = Command::new("/bin/ps");
    ps.env_clear().env("TZ", "UTC");
    let output = ps.args(["-o", "lstart=", "-p", &pid.to_string()]).output();
    String::from_utf8(output.ok().filter(|run| run.status.success())?.stdout).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs ps"]
    fn ps_has_a_start_time_for_running_processes_only() {
        let own = start_time_from_ps(std::process::id()).unwrap();
        assert_eq!(own.matches(':').count(), 2, "{own}");
        assert_eq!(start_time_from_ps(i32::MAX.cast_unsigned()), None);
    }

    #[test]
    fn the_commands_of_a_shell_have_one_name_and_those_of_two_containers_do_not() {
        assert_eq!(shell_holder(), shell_holder());
        let hash = |pid_namespace: &str| {
            let mut hasher = DefaultHasher::new();
            let identity = ProcessIdentity {
                pid_namespace: Some(pid_namespace.into()),
                ..ProcessIdentity::read(1)
            };
            identity.hash(&mut hasher);
            hasher.finish()
        };
        assert_ne!(hash("pid:[4026531836]"), hash("pid:[4026532210]"));
    }

    #[test]
    fn the_start_time_is_found_after_any_program_name() {
        let fields: Vec<_> = (4..=52).map(|field| field.to_string()).collect();
        let stat = format!("7 (a ) S 1) S {}", fields.join(" "));
        assert_eq!(start_time(&stat).as_deref(), Some("22"));
        assert_eq!(start_time("7 (sh"), None);
    }
}
