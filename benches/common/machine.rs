//! Reads `/proc`.

use std::{fs, time::Duration};

/// The unit of CPU times in `/proc`: `USER_HZ` is 100 on all common platforms.
const TICK: Duration = Duration::from_millis(10);

/// Returns the CPU time of a process and of those of its children that have ended. `pid` may be `self`.
pub(crate) fn cpu_time(pid: &str) -> Duration {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The name of the program, in parentheses, may contain spaces. The state follows as the third field, and
    // utime, stime, cutime and cstime are the fields 14 to 17.
    let (_, fields) = stat.rsplit_once(')').unwrap_or_default();
    let ticks = fields.split_whitespace().skip(11).take(4);
    let ticks = ticks.filter_map(|ticks| ticks.parse::<u32>().ok());
    TICK * ticks.sum::<u32>()
}

/// The name of the processor.
pub(crate) fn processor() -> Option<String> {
    let info = fs::read_to_string("/proc/cpuinfo").ok()?;
    let line = info.lines().find(|line| line.starts_with("model name"))?;
    Some(line.split_once(':')?.1.trim().to_owned())
}
