//! The level of the state: which commands its log may have.
//!
//! All nodes must apply each entry in the same way, also during a rolling upgrade. So a new command waits until a
//! [`RaiseLevel`](crate::RaiseLevel) entry has enabled it, which the leader proposes only if all members can apply it
//! (ADR 24).

use std::fmt;

/// A set of commands. Each level has those of the lower ones, and the level of a state never falls.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Level(u32);

impl Level {
    /// The commands, outcomes, events and snapshots of 0.1.10, byte for byte.
    pub const INITIAL: Self = Self(0);
    /// Adds the [stages](fencepost_core::grant::GrantStage) of grants, and the operators of revocations.
    pub const GRANT_STAGES: Self = Self(1);
    /// The highest level that this version can apply.
    pub const NEWEST: Self = Self::GRANT_STAGES;

    /// Returns the level with this number. It may be newer than [`Self::NEWEST`], such as that of another node.
    #[must_use]
    pub const fn new(number: u32) -> Self {
        Self(number)
    }

    /// Returns the number of the level.
    #[must_use]
    pub const fn get(self) -> u32 {
        self.0
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
