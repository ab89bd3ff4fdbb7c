//! The table of all metrics. `docs/reference/metrics.md` is generated from it.
//!
//! A row has the metric's name in the code, its type, its name in the output, its labels if any, and its description.
//!
//! - A `recorded` metric is updated when something happens. Its row becomes a field of [`Metrics`].
//! - A `sampled` metric is read at each scrape. Its row becomes a constant in [`sampled`], and the compiler warns if no
//!   code uses that for a [`Sample`](super::Sample).

use std::sync::Mutex;

use prometheus_client::registry::Registry;

use super::{
    handles::{Counter, Counters, Gauge, Handle, Histogram, Histograms, Info, Metric},
    samples::Samples,
};

macro_rules! metric {
    ($type:ty, $name:literal, [$($($label:literal),+)?], $help:literal) => {
        Metric { name: $name, kind: <$type>::KIND, labels: &[$($($label),+)?], help: $help }
    };
}

macro_rules! metrics {
    (
        recorded { $($vis:vis $field:ident: $type:ty = $name:literal $(by [$($label:literal),+])?, $help:literal;)* }
        sampled { $($constant:ident: $s_type:ty = $s_name:literal $(by [$s_label:literal])?, $s_help:literal;)* }
    ) => {
        /// All metrics of a node.
        pub const METRICS: &[Metric] = &[
            $(metric!($type, $name, [$($($label),+)?], $help),)*
            $(metric!($s_type, $s_name, [$($s_label)?], $s_help),)*
        ];

        /// All metrics that are updated when something happens. The others are [`Sample`](super::Sample)s, which are
        /// collected at each scrape.
        #[derive(Debug)]
        pub struct Metrics {
            $(
                #[doc = concat!("`", $name, "`: ", $help)]
                $vis $field: $type,
            )*
            pub(super) samples: Samples,
            pub(super) registry: Mutex<Registry>,
        }

        impl Metrics {
            pub(super) fn register_all() -> Self {
                let mut registry = Registry::default();
                Metrics {
                    $($field: Handle::register(&mut registry, &metric!($type, $name, [$($($label),+)?], $help)),)*
                    samples: Samples::register(&mut registry, METRICS),
                    registry: Mutex::new(registry),
                }
            }
        }

        /// The names of the metrics that are read at each scrape.
        pub(crate) mod sampled {
            $(pub(crate) const $constant: &str = $s_name;)*
        }
    };
}

metrics! {
    recorded {
        pub(super) build_info: Info = "fencepost_build_info" by ["version", "issuer", "node_id"],
            "Always 1. The labels contain the version, issuer and node id.";
        pub leader_changes: Counter = "fencepost_leader_changes_total",
            "How often this node noticed a new leader.";
        pub pauses: Counter = "fencepost_pauses_total",
            "How often this process was suspended for more than 500 ms, for example because the machine was \
             frozen or had too little CPU.";
        pub grants: Counter = "fencepost_grants_total",
            "Grants that this node made as the leader without waiting. Grants after waiting are in \
             fencepost_hand_overs_total.";
        pub(super) renewals: Counters = "fencepost_renewals_total" by ["outcome"],
            "Renewals that this node processed as the leader: renewed, ended, unknown.";
        pub(super) releases: Counters = "fencepost_releases_total" by ["outcome"],
            "Releases that this node processed as the leader: released, ended, unknown.";
        pub(super) expiries: Counters = "fencepost_expiries_total" by ["outcome"],
            "Expiries that this node proposed as the leader: expired, or void if a renewal or a release came \
             first.";
        pub(super) refusals: Counters = "fencepost_refusals_total" by ["reason"],
            "Acquires and resumes that this node refused as the leader: held, ended, ticket.";
        pub(super) admissions: Counters = "fencepost_admissions_total" by ["verdict"],
            "Verdicts of this node's guard register on presented tokens: admitted, stale, foreign, ahead.";
        pub(super) tokens_ahead: Counters = "fencepost_tokens_ahead_total" by ["via"],
            "How often a token above every issued one was reported to this node or presented for admission. It \
             means that the issuer has lost grants or that the token is forged.";
        pub highest_token_ahead: Gauge = "fencepost_highest_token_ahead",
            "The highest token that fencepost_tokens_ahead_total has counted since this process started, or 0 if \
             there was none.";
        pub queued: Counter = "fencepost_queued_total",
            "Waiters that joined a queue while this node was the leader.";
        pub(super) hand_overs: Counters = "fencepost_hand_overs_total" by ["by"],
            "Grants to the head of a queue while this node was the leader, either at the end of the previous \
             grant or by a promotion, if several grants ended together.";
        pub(super) places_left: Counters = "fencepost_places_left_total" by ["how"],
            "Waiters that left a queue without a grant while this node was the leader: withdrawn, waited_out, \
             superseded, detached.";
        pub(crate) recalls: Counter = "fencepost_recalls_total",
            "Waiting calls that this node ended to check that their callers are not frozen, because a grant of their \
             lock expired without a renewal.";
        pub(super) failures: Counters = "fencepost_failures_total" by ["reason"],
            "Failed calls, by the reason that the client got.";
        pub(super) calls: Counters = "fencepost_calls_total" by ["method"],
            "Client calls to this node.";
        pub(super) call_seconds: Histograms = "fencepost_call_seconds" by ["method"],
            "Duration of client calls on this node in seconds, including forwarding to the leader.";
        pub forwarded: Counter = "fencepost_forwarded_calls_total",
            "Calls that this node forwarded to the leader. Each attempt counts.";
        pub forwarded_in: Counter = "fencepost_forwarded_in_total",
            "Calls that other nodes forwarded to this one.";
        pub(super) proposals: Counters = "fencepost_proposals_total" by ["command"],
            "Commands that this node proposed as the leader.";
        pub commit_seconds: Histogram = "fencepost_commit_seconds",
            "Time from a proposal to its outcome on the leader in seconds: replication, fsync and apply.";
        pub renewal_batch: Histogram = "fencepost_renewal_batch_size",
            "Renewals per log entry.";
        pub read_barriers: Counter = "fencepost_read_barriers_total",
            "Quorum confirmations for linearizable reads. Several reads can share one.";
        pub fsync_seconds: Histogram = "fencepost_fsync_seconds",
            "Duration of the flush of a group commit in seconds, including fdatasync.";
        pub group_entries: Histogram = "fencepost_group_entries",
            "Log entries per group commit.";
        pub storage_bytes: Gauge = "fencepost_storage_bytes",
            "Size of the database file in bytes.";
        pub free_bytes: Gauge = "fencepost_storage_free_bytes",
            "Free disk space for the data directory in bytes.";
        pub space_low: Gauge = "fencepost_storage_space_low",
            "1 if free disk space is below the configured minimum. The node then refuses new grants while it is \
             the leader.";
        pub access_file_hash: Gauge = "fencepost_access_file_hash",
            "A hash of the access file, which must be the same on all nodes, or 0 if there is none.";
        pub access_reload_failures: Counter = "fencepost_access_reload_failures_total",
            "How often this node could not use its changed access file. The old rules stay.";
        pub audit_failures: Counter = "fencepost_audit_failures_total",
            "Failed writes to the audit log, and failures to create it again after a rename.";
        pub watch_events: Counter = "fencepost_watch_events_total",
            "Events that this node sent to watches.";
        pub watches_lost: Counter = "fencepost_watches_lost_total",
            "Watches that could not start or resume because the history no longer contains their cursor.";
    }

    sampled {
        ROLE: Gauge = "fencepost_role" by ["role"],
            "1 for this node's role, 0 for the others: leader, follower, candidate, learner, forming.";
        TERM: Gauge = "fencepost_term",
            "The Raft term of this node.";
        LEADER_ID: Gauge = "fencepost_leader_id",
            "The node id of the leader, or 0 if this node knows none.";
        VOTERS: Gauge = "fencepost_voters",
            "The number of voters in this node's membership.";
        LEARNERS: Gauge = "fencepost_learners",
            "The number of learners in this node's membership.";
        LAST_LOG_INDEX: Gauge = "fencepost_last_log_index",
            "The index of the last entry in this node's log.";
        COMMITTED_INDEX: Gauge = "fencepost_committed_index",
            "The highest log index that this node knows to be committed.";
        APPLIED_INDEX: Gauge = "fencepost_applied_index",
            "The index of the last log entry that this node has applied.";
        MEMBER_LAG: Gauge = "fencepost_member_lag_entries" by ["member"],
            "Entries of the leader's log that the member with this id is not known to have, as in the column BEHIND of \
             `fencepost cluster status`. Only the leader has these series.";
        SNAPSHOT_INDEX: Gauge = "fencepost_snapshot_index",
            "The last log index in the newest snapshot of this node, or 0 if there is none.";
        PURGED_INDEX: Gauge = "fencepost_purged_index",
            "The last log index that was removed after a snapshot.";
        ELECTIONS: Counter = "fencepost_elections_total",
            "How often the term of this node increased. Each increase is an election by some node, won or lost.";
        READY: Gauge = "fencepost_ready",
            "1 if /readyz returns 200, otherwise 0.";
        CLUSTER_INFO: Gauge = "fencepost_cluster_info" by ["id"],
            "Always 1. The label is the id of this node's cluster. A node without a cluster has no series.";
        FINALIZE_PENDING: Gauge = "fencepost_finalize_pending",
            "1 if this node has features that its cluster has not enabled, otherwise 0. Once all nodes are upgraded, \
             `fencepost cluster finalize` enables them.";
        FOREIGN_ADDRESSES: Gauge = "fencepost_foreign_member_addresses",
            "Peer addresses of members that a node of another cluster uses: it answers a new connection there, or \
             keeps calling this node with that address as its own.";
        CLOCK_WRONG: Gauge = "fencepost_clock_wrong",
            "1 if this node is the leader, and its clock differs by more than 10 seconds from those of a \
             majority, or shows a year after 2124.";
        FLOOR_AHEAD: Gauge = "fencepost_floor_ahead_seconds",
            "How far the tokens are ahead of the clock of this node, or 0. A new cluster would start below them.";
        CALLS_IN_FLIGHT: Gauge = "fencepost_calls_in_flight",
            "Running client calls on this node. Each operation of a Pipeline counts; calls that wait in a queue \
             do not.";
        CONNECTIONS: Gauge = "fencepost_connections" by ["port"],
            "Open connections by port: client, peer, http.";
        CONNECTIONS_REFUSED: Counter = "fencepost_connections_refused_total" by ["port"],
            "Connections that this node closed because the port had reached its limit: the least used one, or the \
             new one if all others were in use.";
        ACCEPT_FAILURES: Counter = "fencepost_accept_failures_total" by ["port"],
            "How often accepting a connection failed, for example because no file descriptor was left.";
        TLS_HANDSHAKE_FAILURES: Counter = "fencepost_tls_handshake_failures_total" by ["port"],
            "Connections that failed because of their certificate, because the caller refused that of this node, \
             or because they did not use TLS.";
        TLS_EXPIRES_AT: Gauge = "fencepost_tls_expires_at",
            "When the TLS certificate of this node or a CA in its chain expires, in seconds since 1970, or 0 without TLS.";
        TLS_CA_EXPIRES_AT: Gauge = "fencepost_tls_ca_expires_at",
            "When the first CA in the chain of this node expires, in seconds since 1970, or 0 without TLS.";
        TLS_RELOAD_FAILED: Gauge = "fencepost_tls_reload_failed",
            "1 if the TLS files have changed and cannot be used, so that the old ones stay in use.";
        LIVE_LEASES: Gauge = "fencepost_live_leases",
            "Live grants in the state of this node.";
        LEASES_BYTES: Gauge = "fencepost_leases_bytes",
            "Memory for live grants and waiters in the state of this node, at most 536,870,912 bytes.";
        DUE_LEASES: Gauge = "fencepost_due_leases",
            "Leases that have expired on this node but whose expiry is not committed yet. If it stays above 0 on \
             the leader, expiry is delayed.";
        WAITERS: Gauge = "fencepost_waiters",
            "Waiters in all queues, in the state of this node.";
        WAITING_CALLS: Gauge = "fencepost_waiting_calls",
            "Calls on this node that wait in a queue. The node reports them to the leader as still open.";
        OLDEST_GRANT_AGE: Gauge = "fencepost_oldest_grant_age_seconds" by ["prefix"],
            "How long the oldest live grant has been held, or 0 if there is none. Each prefix of the setting \
             age_prefixes has a series, and the empty prefix has all other resources.";
        OLDEST_WAIT_AGE: Gauge = "fencepost_oldest_wait_age_seconds" by ["prefix"],
            "How long the oldest waiter has been in its queue, or 0 if there is none. Each prefix of the setting \
             age_prefixes has a series, and the empty prefix has all other resources.";
        CALLER_GRANTS: Gauge = "fencepost_caller_grants" by ["caller"],
            "Live grants of each caller in the access file, in the state of this node.";
        CALLER_WAITERS: Gauge = "fencepost_caller_waiters" by ["caller"],
            "Waiters of each caller in the access file, in the state of this node.";
        CALLER_MAX_GRANTS: Gauge = "fencepost_caller_max_grants" by ["caller"],
            "The limit of a caller for its grants and waiters together, if the access file sets one.";
        CALLER_MAX_WAITERS: Gauge = "fencepost_caller_max_waiters" by ["caller"],
            "The limit of a caller for its waiters, if the access file sets one.";
        CALLER_REFUSALS: Counter = "fencepost_caller_refusals_total" by ["caller"],
            "Calls that this node refused as the leader because of a limit of their caller.";
        CALLER_CERTIFICATE_EXPIRES_AT: Gauge = "fencepost_caller_certificate_expires_at" by ["caller"],
            "The earliest end among the TLS certificates that a caller has used at this node within a day, in seconds \
             since 1970. Certificates that are valid for only a day do not count.";
        REGISTER_MARKS: Gauge = "fencepost_register_marks",
            "Resources with a high-water mark in the guard register, in the state of this node; at most \
             1,000,000.";
        REGISTER_BYTES: Gauge = "fencepost_register_bytes",
            "Memory for the marks of the guard register, at most 167,772,160 bytes.";
        LAST_TOKEN: Gauge = "fencepost_last_token",
            "The last token issued, or 0 if there is none.";
        PROPOSALS_IN_FLIGHT: Gauge = "fencepost_proposals_in_flight",
            "Proposals of this node that are not committed yet.";
        STORAGE_SYNC_AGE_SECONDS: Gauge = "fencepost_storage_sync_age_seconds",
            "Age of the oldest sync or audit write in progress, 0 if there is none. From 3 seconds on, the disk \
             counts as stuck.";
        WATCHERS: Gauge = "fencepost_watchers",
            "Open watches on this node.";
        HISTORY_BYTES: Gauge = "fencepost_history_bytes",
            "Memory for recent events, kept for watches.";
        HISTORY_OLDEST_INDEX: Gauge = "fencepost_history_oldest_index",
            "The oldest cursor from which a watch can resume on this node.";
        PROCESS_RESIDENT_BYTES: Gauge = "fencepost_process_resident_bytes",
            "Resident memory of this process in bytes.";
        PROCESS_CPU_SECONDS: Counter = "fencepost_process_cpu_seconds_total",
            "CPU time of this process in seconds, user and system.";
        LATE_SECONDS: Counter = "fencepost_late_seconds_total",
            "Seconds by which a regular timer of this node was late. Its rate is the share of the time in which tasks \
             that were due could not run, because the node was short of CPU time or suspended.";
        LOG_LINES_DROPPED: Counter = "fencepost_log_lines_dropped_total",
            "Log lines dropped because standard error was too slow or failed.";
        PROCESS_UPTIME_SECONDS: Counter = "fencepost_process_uptime_seconds_total",
            "Seconds since this process started.";
    }
}
