//! Holder names that are unique to each hold, or to each process.
//!
//! If a holder acquires its resource again, it takes over its own lock. Two jobs with the same name would
//! therefore run at the same time. A name made of user, host and process id is not unique: in a container, the
//! process id is often 1.

use std::env;

use fencepost_core::limits::{CALLER_CHARS_MAX, HOLDER_CHARS_MAX};
use fencepost_core::resource::Holder;

use super::Client;
use crate::base::error::Error;

/// The length of the end of a name, in hexadecimal digits.
const SUFFIX_DIGITS: usize = 10;
/// The maximum length of a name. A cluster with access control puts the caller's name and "/" before it.
const NAME_CHARS_MAX: usize = HOLDER_CHARS_MAX - CALLER_CHARS_MAX - 1;
/// The maximum length of a name without its end and the colon before that.
const START_CHARS_MAX: usize = NAME_CHARS_MAX - SUFFIX_DIGITS - 1;
/// The maximum length of a user or host name. "@", ":" and the process id take up to twelve characters.
const PART_CHARS_MAX: usize = (START_CHARS_MAX - 12) / 2;

impl Client {
    /// Returns a new holder name with a random end, such as `ada@lab:4711:9f3c2a1b04`. It begins with `name`, or
    /// with `user@host:pid` if there is none.
    ///
    /// [`hold`](Self::hold) does this by itself. Use this method for [`acquire`](Self::acquire) and
    /// [`acquire_with`](Self::acquire_with).
    #[must_use]
    pub fn unique_holder(&self, name: Option<&Holder>) -> Holder {
        let random = u128::from_be_bytes(self.state.rng.request_id());
        match name {
            Some(name) => with_suffix(name.as_str(), random),
            None => process_holder(std::process::id(), random),
        }
    }
}

/// Returns the holder name `user@host:pid:suffix` for the process `pid`, which may be another one. The same arguments
/// always give the same name. The `suffix` must distinguish processes with the same id, for example in other containers;
/// only its last 40 bits count.
#[must_use]
pub fn process_holder(pid: u32, suffix: u128) -> Holder {
    let (user, host) = user_and_host();
    with_suffix(&process_name(&user, &host, pid), suffix)
}

/// Checks the argument `owner` of `operation`. It must fit into a holder name, and must not look like a caller's prefix.
pub(crate) fn parse_owner(operation: &'static str, owner: &str) -> Result<Holder, Error> {
    match Holder::new(owner) {
        Ok(name) if owner.chars().count() <= START_CHARS_MAX && !owner.contains('/') => Ok(name),
        _ => {
            let limit = format!(
                "it needs 1 to {START_CHARS_MAX} characters, with no slash, no control character and no blank at either end"
            );
            Err(Error::invalid(operation, "owner", limit))
        }
    }
}

/// Returns a holder name without the caller's prefix and the random end; `None` if it has no such end.
pub(crate) fn owner_of(holder: &Holder) -> Option<&str> {
    let name = holder.as_str();
    let name = name.split_once('/').map_or(name, |(_caller, name)| name);
    let (owner, suffix) = name.rsplit_once(':')?;
    let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    (suffix.len() == SUFFIX_DIGITS && suffix.bytes().all(is_digit)).then_some(owner)
}

#[cfg(unix)]
fn user_and_host() -> (String, String) {
    let user = ["USER", "LOGNAME"]
        .iter()
        .find_map(|name| env::var(name).ok());
    let user = user.unwrap_or_else(|| format!("uid-{}", rustix::process::getuid().as_raw()));
    let system = rustix::system::uname();
    (user, system.nodename().to_string_lossy().into_owned())
}

#[cfg(not(unix))]
fn user_and_host() -> (String, String) {
    let read = |name| env::var(name).unwrap_or_default();
    (read("USERNAME"), read("COMPUTERNAME"))
}

/// Formats `user@host:pid`, without blanks and control characters.
fn process_name(user: &str, host: &str, pid: u32) -> String {
    let clean = |text: &str| -> String {
        let printable = text
            .chars()
            .filter(|c| !c.is_control() && !c.is_whitespace());
        printable.take(PART_CHARS_MAX).collect()
    };
    format!("{}@{}:{pid}", clean(user), clean(host))
}

/// Appends the last digits of `suffix` to `name`, which is cut to fit.
fn with_suffix(name: &str, suffix: u128) -> Holder {
    let suffix = suffix % (1 << (4 * SUFFIX_DIGITS));
    let start: String = name.chars().take(START_CHARS_MAX).collect();
    Holder::new(format!("{start}:{suffix:0width$x}", width = SUFFIX_DIGITS))
        .expect("a valid start, within the length limit, and hexadecimal digits are a valid name")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_any_length_get_the_whole_suffix() {
        assert_eq!(with_suffix("a", 0xff).as_str(), "a:00000000ff");
        let long = with_suffix(&"é".repeat(HOLDER_CHARS_MAX), u128::MAX);
        assert_eq!(long.as_str().chars().count(), NAME_CHARS_MAX);
        assert!(long.as_str().ends_with("é:ffffffffff"));
    }

    #[test]
    fn any_user_and_host_make_a_valid_holder_that_contains_the_process_id() {
        let name = |user: &str, host: &str, pid| with_suffix(&process_name(user, host, pid), 0);
        assert_eq!(name("ada", "lab", 7).as_str(), "ada@lab:7:0000000000");
        assert_eq!(name("", "", 0).as_str(), "@:0:0000000000");
        assert_eq!(name("a b\n", "\u{7}h", 1).as_str(), "ab@h:1:0000000000");
        let long = name(&"u".repeat(500), &"é".repeat(500), u32::MAX);
        assert!(long.as_str().ends_with("é:4294967295:0000000000"), "{long}");
    }
}
