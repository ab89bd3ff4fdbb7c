//! The schedule of faults. It depends only on a seed, so the seed repeats a run, apart from the timing of the
//! machine.

use std::{fmt, time::Duration};

use fencepost_testing::rng::Rng;

use crate::partitions::Partition;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FaultKind {
    /// kill -9 of the leader. It restarts after other nodes have granted, or immediately.
    KillLeader,
    KillAll,
    /// Cuts the power of all nodes. Their disks lose some of the unflushed writes.
    PowerCut,
    /// SIGSTOP of the leader for longer than an election and any TTL, then SIGCONT. The node still considers
    /// itself the leader.
    PauseLeader,
    /// kill -9 of a follower until the leader has purged entries that it needs. It must receive a snapshot.
    OutdateFollower,
    /// kill -9 of all followers. The leader has no quorum.
    KillFollowers,
    Partition(Partition),
    /// Isolates the leader for longer than any timeout.
    LongIsolation,
    /// Isolates the leader and restarts it before the network heals.
    RestartIsolatedLeader,
    /// Isolates and reconnects the leader several times.
    Flapping,
    SlowLink,
    HostileCallers,
    /// Holds and releases the bytes of random links, separately in each direction.
    HeldLinks,
    /// A deposed leader gets a read, and then the replies that its followers sent before the election.
    LateReplies,
    /// Delays all bytes between nodes.
    Latency,
    /// Slows down the syncs of random nodes.
    SlowSyncs,
    /// Slows down the syncs of all nodes, and restarts the leader.
    SlowElection,
    /// The leader's syncs hang for long enough that it reports a stuck disk.
    HangingSyncs,
    /// A random node returns with an empty volume, and replaces itself.
    LostVolume,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) kind: FaultKind,
    /// The minimum duration.
    pub(crate) duration: Duration,
    /// Heal the fault only after other nodes have granted, if they can.
    pub(crate) until_grants: bool,
}

/// The number of times that each fault occurs.
pub(crate) type FaultCounts = [(FaultKind, usize)];

/// Faults for clusters with [`Relays`](fencepost_testing::nodes::relays::Relays) and sync delays. They need no root.
pub(crate) const PROCESS_FAULTS: &FaultCounts = &[
    (FaultKind::KillLeader, 6),
    (FaultKind::KillAll, 2),
    (FaultKind::PauseLeader, 1),
    (FaultKind::OutdateFollower, 1),
    (FaultKind::KillFollowers, 1),
    (FaultKind::LateReplies, 1),
    (FaultKind::SlowSyncs, 1),
];

/// Faults for clusters with a [`Network`](fencepost_testing::nodes::network::Network). They take about a minute.
pub(crate) const SHORT_FAULTS: &FaultCounts = &[
    (FaultKind::KillLeader, 1),
    (FaultKind::KillAll, 1),
    (FaultKind::PauseLeader, 1),
    (FaultKind::OutdateFollower, 1),
    (FaultKind::KillFollowers, 1),
    (FaultKind::Partition(Partition::LeaderIsolated), 1),
    (FaultKind::Partition(Partition::Halves), 1),
    (FaultKind::Partition(Partition::Ring), 1),
    (FaultKind::Partition(Partition::Bridge), 1),
    (FaultKind::Partition(Partition::LeaderBehindBridge), 1),
    (FaultKind::Partition(Partition::LeaderCannotSend), 1),
    (FaultKind::Partition(Partition::LeaderCannotReceive), 1),
    (FaultKind::Partition(Partition::LeaderWithoutClients), 1),
    (FaultKind::RestartIsolatedLeader, 1),
    (FaultKind::Flapping, 1),
    (FaultKind::SlowLink, 1),
    (FaultKind::HostileCallers, 1),
    (FaultKind::LostVolume, 1),
];

/// What the soak test adds to [`SHORT_FAULTS`].
pub(crate) const LONG_FAULTS: &FaultCounts = &[(FaultKind::LongIsolation, 1)];

/// What the soak test adds to [`PROCESS_FAULTS`].
pub(crate) const RELAY_FAULTS: &FaultCounts = &[
    (FaultKind::LateReplies, 9),
    (FaultKind::HeldLinks, 10),
    (FaultKind::Latency, 3),
];

/// Faults of every round of the soak test. They need simulated disks, sync delays and `--auto-replace`.
pub(crate) const DISK_FAULTS: &FaultCounts = &[
    (FaultKind::PowerCut, 2),
    (FaultKind::SlowSyncs, 3),
    (FaultKind::SlowElection, 1),
    (FaultKind::HangingSyncs, 1),
    (FaultKind::LostVolume, 2),
];

/// Returns all faults in random order, with random durations.
pub(crate) fn shuffled_faults(counts: &FaultCounts, rng: &mut Rng) -> Vec<Fault> {
    let kinds = counts
        .iter()
        .flat_map(|(kind, count)| std::iter::repeat_n(*kind, *count));
    let mut faults: Vec<Fault> = kinds
        .map(|kind| Fault {
            kind,
            duration: match kind {
                FaultKind::PauseLeader => rng.millis(2_500, 3_500),
                // Longer than an election.
                FaultKind::Partition(_)
                | FaultKind::RestartIsolatedLeader
                | FaultKind::Flapping
                | FaultKind::SlowLink
                | FaultKind::HeldLinks
                | FaultKind::Latency
                | FaultKind::SlowSyncs
                | FaultKind::SlowElection
                | FaultKind::HostileCallers => rng.millis(700, 1_800),
                FaultKind::LongIsolation => rng.millis(20_000, 40_000),
                FaultKind::HangingSyncs => rng.millis(3_500, 6_000),
                // Around the end of the leader's lease. After it, the leader appends nothing, so the held replies
                // cover its whole log.
                FaultKind::LateReplies => rng.millis(250, 600),
                _ => rng.millis(0, 800),
            },
            until_grants: rng.percent(70),
        })
        .collect();
    rng.shuffle(&mut faults);
    faults
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::KillLeader => "kill -9 of the leader",
            Self::KillAll => "kill -9 of all nodes",
            Self::PowerCut => "a power cut of all nodes",
            Self::PauseLeader => "SIGSTOP of the leader",
            Self::OutdateFollower => "kill -9 of a follower until it needs a snapshot",
            Self::KillFollowers => "kill -9 of all followers",
            Self::Partition(partition) => return write!(f, "partition: {partition:?}"),
            Self::LongIsolation => "long isolation of the leader",
            Self::RestartIsolatedLeader => "kill -9 and restart of an isolated leader",
            Self::Flapping => "repeated isolation of the leader",
            Self::SlowLink => "a slow link to the leader",
            Self::HostileCallers => "hostile callers",
            Self::HeldLinks => "held bytes on random links",
            Self::LateReplies => "late replies to a deposed leader",
            Self::Latency => "latency on all links",
            Self::SlowSyncs => "slow syncs on random nodes",
            Self::SlowElection => "kill -9 of the leader while all syncs are slow",
            Self::HangingSyncs => "hanging syncs on the leader",
            Self::LostVolume => "a lost volume",
        })
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let until = if self.until_grants {
            " and until other nodes grant"
        } else {
            ""
        };
        write!(f, "{}, for {:?}{until}", self.kind, self.duration)
    }
}

#[test]
fn a_schedule_has_all_faults_and_depends_only_on_its_seed() {
    let first = shuffled_faults(SHORT_FAULTS, &mut Rng::new(1));
    assert_eq!(first, shuffled_faults(SHORT_FAULTS, &mut Rng::new(1)));
    assert_ne!(first, shuffled_faults(SHORT_FAULTS, &mut Rng::new(2)));
    for (kind, count) in SHORT_FAULTS {
        let found = first.iter().filter(|fault| fault.kind == *kind);
        assert_eq!(found.count(), *count);
    }
}
