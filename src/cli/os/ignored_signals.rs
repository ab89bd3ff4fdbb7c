//! Signals that the caller has set to be ignored, as `nohup` does. Installing a handler would undo that.

use rustix::process::Signal;

/// Whether this process ignores `signal`. If the system does not say, the answer is no.
pub(crate) fn is_ignored(signal: Signal) -> bool {
    is_in_status("SigIgn:", signal).unwrap_or(false)
}

/// Whether `signal` is in a set of `/proc/self/status`, which only Linux has.
pub(crate) fn is_in_status(field: &str, signal: Signal) -> Option<bool> {
    // The name of the program, in the first line, need not be UTF-8.
    let status = std::fs::read("/proc/self/status").ok()?;
    let status = String::from_utf8_lossy(&status);
    let set = status.lines().find_map(|line| line.strip_prefix(field))?;
    let set = u128::from_str_radix(set.trim(), 16).ok()?;
    // Bit 0 is signal 1.
    Some((set >> (signal.as_raw() - 1)) & 1 == 1)
}
