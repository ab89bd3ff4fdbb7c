//! Everything that a seed decides before its run begins.

use std::time::Duration;

use fencepost_testing::{rng::Rng, workload::client::Load};

use crate::{control::Host, faults::Fault, members::MemberChange, steps::Case};

/// Leases tolerate clocks that are this many millionths too fast or too slow.
const RATE_ERROR_MAX: u64 = 1_000;

#[derive(Clone, Debug)]
pub(crate) struct Scenario {
    pub(crate) seed: u64,
    pub(crate) nodes: u8,
    /// Settings of all nodes.
    pub(crate) flags: Vec<(&'static str, &'static str)>,
    /// Mostly below the minimum of the setting, so that short runs have many snapshots.
    pub(crate) snapshot_entries: u64,
    /// The silence after which a blank node may replace a member. `None` for the real one.
    pub(crate) replace_after: Option<Duration>,
    /// All processes run for this time, and then packets are delivered. So it is the shortest latency.
    pub(crate) step: Duration,
    /// The usual times of a packet and of a sync. Single ones take between half and one and a half times as long.
    pub(crate) latency: Duration,
    pub(crate) sync_time: Duration,
    pub(crate) has_clock_rates: bool,
    pub(crate) load: Load,
    pub(crate) clients: u32,
    /// Processes that use the client library.
    pub(crate) holders: u8,
    /// With all kinds of faults in every run, the strong ones would hide the others.
    pub(crate) faults: Vec<Fault>,
    /// One kind of fault, or a few, hit the leader again and again, without overlapping.
    pub(crate) is_focused: bool,
    /// The longest time from the start of a fault to the start of the next one.
    pub(crate) fault_interval: Duration,
    pub(crate) fault_time: Duration,
    /// Multiplies the duration of most faults, so that some runs reach the long timeouts.
    pub(crate) fault_stretch: u32,
    /// The faults begin before the cluster has formed.
    pub(crate) has_early_faults: bool,
    pub(crate) member_change: Option<MemberChange>,
    /// Takes the place of the workload and the faults.
    pub(crate) step_case: Option<Case>,
    /// At the end, all nodes lose their disks and form a new cluster.
    pub(crate) loses_all_disks: bool,
    /// The nodes on these hosts have the setting `avoid-leading`.
    pub(crate) avoids_leading: Vec<Host>,
    /// The nodes on these hosts offer only level 0, like those of an older version, until they are upgraded.
    pub(crate) old_nodes: Vec<Host>,
}

impl Scenario {
    pub(crate) fn new(seed: u64) -> Self {
        let rng = &mut Rng::new(seed).fork(0);
        let is_focused = rng.percent(35);
        let faults = match is_focused {
            true if rng.percent(30) => Fault::WITHOUT_ELECTION.to_vec(),
            // Late messages have the most orders to try.
            true if rng.percent(60) => vec![Fault::HoldNode],
            true => vec![*rng.pick(&Fault::ALL)],
            false => random_faults(rng),
        };
        let member_change = (!is_focused && rng.percent(50)).then(|| *rng.pick(&MemberChange::ALL));
        let is_distant = rng.percent(15);
        // With long timeouts, waiting calls outlast a pause, or a gap that needs a snapshot.
        let has_lasting_waits = faults == Fault::WITHOUT_ELECTION && rng.percent(30);
        let mut flags = random_flags(is_distant || has_lasting_waits, rng);
        if member_change.is_some() && rng.percent(70) {
            flags.push(("auto-replace", "true"));
        }
        let fault_stretch = if !is_focused && rng.percent(5) { 6 } else { 1 };
        let can_form_again = member_change.is_none() && !faults.contains(&Fault::ClockStep);
        let nodes = *rng.pick(&[3, 3, 5]);
        let is_old = member_change.is_none() && rng.fork(1).percent(20);
        Self {
            seed,
            nodes,
            flags,
            snapshot_entries: *rng.pick(match has_lasting_waits {
                true => &[8][..],
                false => &[8, 20, 100, 50_000],
            }),
            replace_after: rng.percent(98).then(|| rng.millis(500, 2_500)),
            step: Duration::from_millis(*rng.pick(&[1, 2, 3, 4, 5, 5, 5, 5])),
            latency: match is_distant {
                true => rng.millis(5, 40),
                false => rng.millis(0, 3),
            },
            sync_time: match rng.below(10) {
                0..6 => rng.millis(0, 4),
                6..9 => rng.millis(5, 50),
                _ => rng.millis(100, 400),
            },
            has_clock_rates: rng.percent(50),
            load: Load {
                resources: *rng.pick(&[2, 4, 8, 12]),
                slowdown: *rng.pick(&[1, 2, 4, 8]),
            },
            clients: *rng.pick(&[2, 3, 4, 6]),
            holders: *rng.pick(&[1, 1, 2]),
            faults,
            is_focused,
            fault_interval: rng.millis(300, if is_focused { 1_000 } else { 3_000 }) * fault_stretch,
            fault_time: rng.millis(3_000, 8_000) * if is_focused { 2 } else { fault_stretch },
            fault_stretch,
            has_early_faults: rng.percent(15),
            member_change,
            step_case: None,
            loses_all_disks: can_form_again && rng.percent(20),
            avoids_leading: (1..=5).filter(|_| rng.percent(7)).collect(),
            old_nodes: (1..=nodes).filter(|_| is_old).collect(),
        }
    }

    /// The nodes and, if one will be added or moved, its machine.
    pub(crate) fn machines(&self) -> u8 {
        use MemberChange::{AddAndRemove, Move};
        self.nodes + u8::from(matches!(self.member_change, Some(AddAndRemove | Move)))
    }

    pub(crate) fn aims_at_waiters(&self) -> bool {
        self.faults == Fault::WITHOUT_ELECTION
    }

    /// Draws the rate of one clock, in millionths.
    pub(crate) fn clock_rate(&self, rng: &mut Rng) -> u64 {
        let error = u64::from(self.has_clock_rates) * RATE_ERROR_MAX;
        1_000_000 - error + rng.below(3) * error
    }

    /// Panics unless the flags set it in milliseconds, as those of random runs do.
    pub(crate) fn election_max(&self) -> Duration {
        let flag = self.flags.iter().find(|(name, _)| *name == "election-max");
        Duration::from_millis(flag.unwrap().1.trim_end_matches("ms").parse().unwrap())
    }

    /// The time for a call to a healthy cluster, with forwarding and a queue at the disks.
    pub(crate) fn call_time(&self) -> Duration {
        Duration::from_millis(400) + 4 * self.sync_time + 6 * self.latency
    }

    /// How long a healthy majority may take to grant again. An election takes about ten syncs, and may fail.
    pub(crate) fn recovery_bound(&self) -> Duration {
        Duration::from_secs(10) + 40 * self.sync_time
    }
}

fn random_faults(rng: &mut Rng) -> Vec<Fault> {
    let (mut faults, share) = (Fault::ALL.to_vec(), *rng.pick(&[15, 30, 60]));
    let certain = *rng.pick(&faults);
    faults.retain(|fault| *fault == certain || rng.percent(share));
    faults
}

/// With `is_patient`, the timeouts are those that the documentation demands for distant nodes.
fn random_flags(is_patient: bool, rng: &mut Rng) -> Vec<(&'static str, &'static str)> {
    let [heartbeat, election_min, election_max] = match rng.below(10) {
        0..8 if !is_patient => ["50ms", "150ms", "350ms"],
        8 if !is_patient => ["30ms", "90ms", "150ms"],
        _ => ["100ms", "500ms", "1000ms"],
    };
    vec![
        ("heartbeat", heartbeat),
        ("election-min", election_min),
        ("election-max", election_max),
        ("max-in-flight", *rng.pick(&["16", "4096"])),
    ]
}
