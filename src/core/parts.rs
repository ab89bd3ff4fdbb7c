//! The names of the resources that clients build a shared lock or a semaphore from. Nodes and clients of all languages
//! and versions must agree on them. This is not a stable interface.

use crate::limits::RESOURCE_NAME_CHARS_MAX;

/// **Never raise this**: an older exclusive holder would neither wait for the new slots nor fence them.
pub const SHARED_SLOTS: u32 = 256;

/// A longer name leaves no room for the names of the slots.
pub const SHARED_NAME_CHARS_MAX: usize = RESOURCE_NAME_CHARS_MAX - "/shared/255".len();

/// The most slots of a semaphore.
pub const SEMAPHORE_SLOTS_MAX: u32 = 64;

/// A side of a shared lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The resources `NAME/shared/0` to `NAME/shared/255`.
    Shared,
    /// The resource `NAME/exclusive`.
    Exclusive,
}

impl Side {
    /// The word in names, options, tables and JSON.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Shared => "shared",
            Self::Exclusive => "exclusive",
        }
    }
}

/// Returns the shared lock and the side that `resource` belongs to, judging by its name.
#[must_use]
pub fn shared_lock_of(resource: &str) -> Option<(&str, Side)> {
    let (name, side) = match resource.rsplit_once('/')? {
        (name, "exclusive") => (name, Side::Exclusive),
        (start, slot) => {
            let name = start.strip_suffix("/shared")?;
            slot_number(slot, SHARED_SLOTS)?;
            (name, Side::Shared)
        }
    };
    let fits = (1..=SHARED_NAME_CHARS_MAX).contains(&name.chars().count());
    fits.then_some((name, side))
}

/// Parses the end of the name of one of `slots` slots. `01` and `+1` are other resources than `1`.
#[must_use]
pub fn slot_number(text: &str, slots: u32) -> Option<u32> {
    let slot: u32 = text.parse().ok()?;
    (slot < slots && slot.to_string() == text).then_some(slot)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_257_resources_belong_to_a_shared_lock() {
        let too_long = format!("{}/exclusive", "a".repeat(SHARED_NAME_CHARS_MAX + 1));
        for (resource, expected) in [
            ("a/exclusive", Some(("a", Side::Exclusive))),
            ("a/shared/1/shared/255", Some(("a/shared/1", Side::Shared))),
            ("a/shared/256", None),
            ("a/shared/01", None),
            ("a/shared/x", None),
            ("/exclusive", None),
            ("a", None),
            (&too_long, None),
        ] {
            assert_eq!(shared_lock_of(resource), expected, "{resource}");
        }
    }
}
