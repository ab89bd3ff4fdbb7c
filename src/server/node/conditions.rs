//! Finds the lasting conditions that this node reports in its status, each with its remedy.
//!
//! They follow the alerts of `deploy/monitoring`, so that an operator without Prometheus learns the same. Only a leader
//! with a quorum reports what concerns the whole cluster. Any caller may read the status, so no text names a caller or a
//! resource.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use fencepost_core::limits::{
    CHAR_BYTES_MAX, GRANT_BYTES, HOLDER_CHARS_MAX, MARK_BYTES, RESOURCE_NAME_CHARS_MAX,
};
use fencepost_issuer::{Machine, Replica};
use fencepost_proto::failure::Reason;
use fencepost_tls::NodeTls;

use super::health_monitor::HealthMonitor;
use crate::{
    access::AccessControl,
    api::Conditions,
    clock,
    overload::CPU_ADVICE,
    raft::{ClusterContact, Role},
};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A lease ends late if it is still there this long after its time is up.
const OVERDUE_MAX: Duration = Duration::from_secs(5);

/// A limit of the cluster is near from this share on.
const NEAR_LIMIT_PERCENT: u64 = 90;

/// The memory charged for a mark with the longest name.
const LARGEST_MARK_BYTES: u64 = MARK_BYTES + (RESOURCE_NAME_CHARS_MAX * CHAR_BYTES_MAX) as u64;

/// The memory charged for a grant or waiter with the longest names.
const LARGEST_GRANT_BYTES: u64 =
    GRANT_BYTES + ((RESOURCE_NAME_CHARS_MAX + HOLDER_CHARS_MAX) * CHAR_BYTES_MAX) as u64;

/// An event that shows only in a counter.
struct CountedEvent {
    total: fn(&HealthMonitor) -> u64,
    /// It is a warning while it has happened `count_min` times within `window`.
    count_min: u64,
    window: Duration,
    warning: &'static str,
}

const COUNTED_EVENTS: [CountedEvent; 5] = [
    // The log repeats its warning after a minute and a few syncs.
    CountedEvent {
        total: |node| node.slow_disk_warnings.get(),
        count_min: 1,
        window: Duration::from_secs(90),
        warning: "its syncs are slow, which delays grants: its log has their time; give it a faster disk, or more CPU time",
    },
    CountedEvent {
        total: |node| {
            let count = |reason: Reason| node.metrics.failures(reason.name()).get();
            count(Reason::Overloaded) + count(Reason::Limit)
        },
        count_min: 1,
        window: Duration::from_mins(1),
        warning: "it has refused calls at a limit within the last minute: the errors of the clients name the limit, and \
                  `fencepost callers` shows who uses the cluster",
    },
    CountedEvent {
        total: |node| node.metrics.audit_failures.get(),
        count_min: 1,
        window: Duration::from_mins(10),
        warning: "a write to its audit log has failed within the last ten minutes: free some space or correct the \
                  permissions, as its log says",
    },
    CountedEvent {
        total: |node| {
            let count = |via| node.metrics.tokens_ahead(via).get();
            count("admit") + count("report")
        },
        count_min: 1,
        window: Duration::from_hours(1),
        warning: "it has seen a token that this cluster never issued within the last hour: its log has the token; see \
                  \"Raising the floor\" in docs/repairing-a-cluster.md",
    },
    // A rolling restart of five nodes can change the leader five times.
    CountedEvent {
        total: |node| node.metrics.leader_changes.get(),
        count_min: 7,
        window: Duration::from_mins(15),
        warning: "the leader has changed more than six times within 15 minutes: the logs of the nodes say whether \
                  pauses, disks or the network are the cause",
    },
];

/// The earlier values of a counter, the oldest first.
#[derive(Default)]
struct CounterHistory {
    /// Each value, and when the next one replaced it.
    replaced: VecDeque<(u64, Instant)>,
    total: u64,
}

impl CounterHistory {
    /// Records the present value, and returns the increase within `window`.
    fn increase(&mut self, total: u64, now: Instant, window: Duration) -> u64 {
        if total != self.total {
            self.replaced.push_back((self.total, now));
            self.total = total;
        }
        self.replaced.retain(|(_, at)| now < *at + window);
        total - self.replaced.front().map_or(total, |(value, _)| *value)
    }
}

/// Updates the conditions in the status until the node shuts down.
pub(super) async fn report(node: Arc<HealthMonitor>) {
    let mut histories = COUNTED_EVENTS.map(|event| (event, CounterHistory::default()));
    loop {
        let now = clock::now();
        let mut warnings = node_warnings(&node);
        for (event, history) in &mut histories {
            let total = (event.total)(&node);
            if history.increase(total, now, event.window) >= event.count_min {
                warnings.push(event.warning.to_owned());
            }
        }
        let leads = node.raft.leadership().borrow().role == Role::Leader;
        if leads && node.raft.contact(now) == ClusterContact::InTouch {
            warnings.extend(node.raft.clock_warnings());
            let of_state = |replica: &Replica| state_warnings(replica, now);
            warnings.extend(node.raft.state().read(of_state).unwrap_or_default());
        }
        let faults = faults(&node);
        node.api.report_conditions(Conditions { faults, warnings });
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn faults(node: &HealthMonitor) -> Vec<String> {
    let split_brain = (node.raft.foreign_addresses() > 0).then(|| {
        "another cluster runs under the addresses of this one, and may grant the same locks: stop one of them now; see \
         FencepostSplitBrain in docs/monitoring.md"
            .to_owned()
    });
    split_brain.into_iter().collect()
}

fn node_warnings(node: &HealthMonitor) -> Vec<String> {
    let mut warnings = Vec::new();
    if node.raft.overload().is_short_of_cpu() {
        warnings.push(format!(
            "it is short of CPU time, and runs late: {CPU_ADVICE}"
        ));
    }
    if node.tls.as_ref().is_some_and(NodeTls::has_failed) {
        warnings.push(
            "it cannot use its changed TLS files, and would not start with them: correct them as its log says".to_owned(),
        );
    }
    warnings.extend(node.access.iter().flat_map(AccessControl::warnings));
    let connections = &node.client_connections;
    let (open, max) = (connections.counts().open, connections.max() as u64);
    warnings.extend(
        near_limit("its client connections", open, max).map(|usage| {
            format!("{usage}: let each program share one client, or raise `max_connections`")
        }),
    );
    warnings
}

fn state_warnings(replica: &Replica, now: Instant) -> Vec<String> {
    let mut warnings = limit_warnings(replica.machine());
    if (replica.next_deadline()).is_some_and(|end| now.saturating_duration_since(end) > OVERDUE_MAX)
    {
        warnings.push(
            "leases end late: check its disk and its CPU time, and look for clients that let many leases expire".to_owned(),
        );
    }
    warnings
}

fn limit_warnings(machine: &Machine) -> Vec<String> {
    let locks = "at 100 %, the cluster refuses new ones; find their holders with `fencepost callers` or `fencepost list`";
    let marks = "at 100 %, it refuses new resources; see \"A full guard register\" in docs/reference/cluster.md";
    let bounds = machine.bounds();
    let limits = [
        (
            "the grants",
            machine.grants_len() as u64,
            bounds.live_grants_max,
            locks,
        ),
        (
            "the waiters",
            machine.waiters_len() as u64,
            bounds.waiters_max.into(),
            locks,
        ),
        (
            "the bytes of grants and waiters",
            round_up_if_full(
                machine.grants_bytes(),
                LARGEST_GRANT_BYTES,
                bounds.grants_bytes_max,
            ),
            bounds.grants_bytes_max,
            locks,
        ),
        (
            "the marks of the guard register",
            machine.marks_len() as u64,
            bounds.marks_max,
            marks,
        ),
        (
            "the bytes of the guard register",
            round_up_if_full(
                machine.marks_bytes(),
                LARGEST_MARK_BYTES,
                bounds.marks_bytes_max,
            ),
            bounds.marks_bytes_max,
            marks,
        ),
    ];
    let warning =
        |(what, used, max, remedy)| Some(format!("{}: {remedy}", near_limit(what, used, max)?));
    limits.into_iter().filter_map(warning).collect()
}

/// Returns `max` if an item of `largest` bytes no longer fits, and otherwise `used`. Refusals begin there, and the last
/// bytes may never be used.
fn round_up_if_full(used: u64, largest: u64, max: u64) -> u64 {
    let is_full = used.saturating_add(largest) > max;
    if is_full { max } else { used }
}

/// Describes the use of a limit, if it is near or reached. `what` is a plural.
fn near_limit(what: &str, used: u64, max: u64) -> Option<String> {
    let percent = used.saturating_mul(100).checked_div(max)?;
    (percent >= NEAR_LIMIT_PERCENT)
        .then(|| format!("{what} are at {percent} % of their limit of {max}"))
}

#[cfg(test)]
mod tests {
    use fencepost_core::{
        grant::{ClusterId, Ttl},
        resource::{Holder, IssuerName, ResourceName},
    };
    use fencepost_issuer::{Acquire, Admit, Bounds, Command, LogId, RequestKey};

    use super::*;

    #[test]
    fn a_lease_that_is_long_overdue_is_a_warning() {
        let machine = Machine::new(IssuerName::new("test").unwrap(), ClusterId::new(1));
        let mut replica = Replica::new(machine, clock::now());
        let acquire = Command::Acquire(Acquire {
            resource: ResourceName::new("a").unwrap(),
            holder: Holder::new("h").unwrap(),
            ttl: Ttl::default(),
            request: RequestKey::from_bytes([1; 16]),
            attempt: 1,
            asked_at: None,
            wait_ms: 0,
            stamped_at_ms: 0,
        });
        let first = LogId::new(1, 1);
        replica.apply(first, &acquire, clock::now()).unwrap();

        let limit = replica.next_deadline().unwrap() + OVERDUE_MAX;
        assert!(state_warnings(&replica, limit).is_empty());
        let warnings = state_warnings(&replica, limit + Duration::from_millis(1));
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        assert!(warnings[0].starts_with("leases end late"), "{warnings:?}");
    }

    /// Tries to add a grant and a mark with the longest names.
    fn add_largest_items(machine: &mut Machine, number: u8) {
        let letter = char::from_u32(0x2_0000 + u32::from(number))
            .unwrap()
            .to_string();
        let (resource, holder) = (
            letter.repeat(RESOURCE_NAME_CHARS_MAX),
            letter.repeat(HOLDER_CHARS_MAX),
        );
        let resource = ResourceName::new(resource.as_str()).unwrap();
        let index = 2 * u64::from(number);
        let acquire = Command::Acquire(Acquire {
            resource: resource.clone(),
            holder: Holder::new(holder.as_str()).unwrap(),
            ttl: Ttl::default(),
            request: RequestKey::from_bytes([number; 16]),
            attempt: 1,
            asked_at: None,
            wait_ms: 0,
            stamped_at_ms: 0,
        });
        machine.apply(LogId::new(1, index - 1), &acquire).unwrap();
        let admit = Command::Admit(Admit {
            resource,
            token: machine.last_token().unwrap(),
            once: false,
            stamped_at_ms: 0,
        });
        machine.apply(LogId::new(1, index), &admit).unwrap();
    }

    #[test]
    fn a_limit_of_bytes_is_at_100_percent_as_soon_as_it_refuses() {
        for (missing_bytes, usage, accepted) in [(0, "are at 99 %", 100), (1, "are at 100 %", 99)] {
            let bounds = Bounds {
                grants_bytes_max: 100 * LARGEST_GRANT_BYTES - missing_bytes,
                marks_bytes_max: 100 * LARGEST_MARK_BYTES - missing_bytes,
                ..Bounds::default()
            };
            let issuer = IssuerName::new("test").unwrap();
            let mut machine = Machine::with_bounds(issuer, ClusterId::new(1), bounds);
            for number in 1..100 {
                add_largest_items(&mut machine, number);
            }
            let warnings = limit_warnings(&machine);
            assert_eq!(warnings.len(), 2, "{warnings:?}");
            assert!(warnings.iter().all(|it| it.contains(usage)), "{warnings:?}");

            add_largest_items(&mut machine, 100);
            assert_eq!(machine.grants_len(), accepted);
            assert_eq!(machine.marks_len(), accepted);
        }
    }

    #[test]
    fn an_event_counts_only_within_its_window() {
        let (mut history, start) = (CounterHistory::default(), clock::now());
        let window = Duration::from_secs(60);
        for (second, total, expected) in [
            (0, 0, 0),
            (1, 2, 2),
            (30, 3, 3),
            (60, 3, 3),
            (61, 3, 1),
            (90, 3, 0),
            (500, 4, 1),
        ] {
            let now = start + Duration::from_secs(second);
            assert_eq!(history.increase(total, now, window), expected, "{second}");
        }
    }

    #[test]
    fn a_limit_is_near_from_nine_tenths_on() {
        assert_eq!(near_limit("the grants", 899, 1_000), None);
        let text = near_limit("the grants", 999, 1_000).unwrap();
        assert_eq!(text, "the grants are at 99 % of their limit of 1000");
    }
}
