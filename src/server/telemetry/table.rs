//! The table of all metrics. A test compares it with `docs/monitoring.md`.

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricKind {
    /// Only increases, and starts at 0 with the process.
    Counter,
    /// Increases and decreases.
    Gauge,
    /// A distribution: `_bucket`, `_sum` and `_count`.
    Histogram,
}

/// A metric.
#[derive(Debug)]
pub struct Metric {
    /// Name in the output. Counters end in `_total`.
    pub name: &'static str,
    /// Type of the metric.
    pub kind: MetricKind,
    /// Names of its labels.
    pub labels: &'static [&'static str],
    /// Description with its unit, in one sentence.
    pub help: &'static str,
}

const fn counter(name: &'static str, help: &'static str) -> Metric {
    labelled(name, &[], help)
}

const fn labelled(
    name: &'static str,
    labels: &'static [&'static str],
    help: &'static str,
) -> Metric {
    Metric {
        name,
        kind: MetricKind::Counter,
        labels,
        help,
    }
}

const fn gauge(name: &'static str, help: &'static str) -> Metric {
    Metric {
        name,
        kind: MetricKind::Gauge,
        labels: &[],
        help,
    }
}

const fn histogram(name: &'static str, help: &'static str) -> Metric {
    Metric {
        name,
        kind: MetricKind::Histogram,
        labels: &[],
        help,
    }
}

/// All metrics of a node.
pub const METRICS: &[Metric] = &[
    Metric {
        name: "fencepost_build_info",
        kind: MetricKind::Gauge,
        labels: &["version", "issuer", "node_id"],
        help: "Always 1. The labels contain the version, issuer and node id.",
    },
    Metric {
        name: "fencepost_role",
        kind: MetricKind::Gauge,
        labels: &["role"],
        help: "1 for this node's role, 0 for the others: leader, follower, candidate, learner, \
               forming.",
    },
    gauge("fencepost_term", "The Raft term of this node."),
    gauge(
        "fencepost_leader_id",
        "The node id of the leader, or 0 if this node knows none.",
    ),
    gauge(
        "fencepost_voters",
        "The number of voters in this node's membership.",
    ),
    gauge(
        "fencepost_learners",
        "The number of learners in this node's membership.",
    ),
    gauge(
        "fencepost_last_log_index",
        "The index of the last entry in this node's log.",
    ),
    gauge(
        "fencepost_committed_index",
        "The highest log index that this node knows to be committed.",
    ),
    gauge(
        "fencepost_applied_index",
        "The index of the last log entry that this node has applied.",
    ),
    gauge(
        "fencepost_snapshot_index",
        "The last log index in the newest snapshot of this node, or 0 if there is none.",
    ),
    gauge(
        "fencepost_purged_index",
        "The last log index that was removed after a snapshot.",
    ),
    counter(
        "fencepost_elections_total",
        "How often the term of this node increased. Each increase is an election by some node, \
         won or lost.",
    ),
    counter(
        "fencepost_leader_changes_total",
        "How often this node noticed a new leader.",
    ),
    counter(
        "fencepost_pauses_total",
        "How often this process was suspended for more than 500 ms, for example because the \
         machine was frozen or had too little CPU.",
    ),
    gauge("fencepost_ready", "1 if /readyz returns 200, otherwise 0."),
    gauge(
        "fencepost_clock_wrong",
        "1 if this node is the leader, and its clock differs by more than 10 seconds from those of \
         a majority.",
    ),
    gauge(
        "fencepost_calls_in_flight",
        "Running client calls on this node. Each operation of a Pipeline counts; calls that wait \
         in a queue do not.",
    ),
    Metric {
        name: "fencepost_connections",
        kind: MetricKind::Gauge,
        labels: &["port"],
        help: "Open connections by port: client, peer, http.",
    },
    labelled(
        "fencepost_connections_refused_total",
        &["port"],
        "Connections that this node closed because the port had reached its limit: the least used \
         one, or the new one if all others were in use.",
    ),
    labelled(
        "fencepost_accept_failures_total",
        &["port"],
        "How often accepting a connection failed, for example because no file descriptor was \
         left.",
    ),
    labelled(
        "fencepost_tls_handshake_failures_total",
        &["port"],
        "Connections that failed because of their certificate, because the caller refused that of \
         this node, or because they did not use TLS.",
    ),
    gauge(
        "fencepost_tls_expires_at",
        "When the TLS certificate of this node expires, in seconds since 1970, or 0 without TLS.",
    ),
    gauge(
        "fencepost_tls_reload_failed",
        "1 if the TLS files have changed and cannot be used, so that the old ones stay in use.",
    ),
    gauge(
        "fencepost_live_leases",
        "Live grants in the state of this node.",
    ),
    gauge(
        "fencepost_leases_bytes",
        "Memory for live grants and waiters in the state of this node, at most 536,870,912 bytes.",
    ),
    gauge(
        "fencepost_due_leases",
        "Leases that have expired on this node but whose expiry is not committed yet. If it stays \
         above 0 on the leader, expiry is delayed.",
    ),
    gauge(
        "fencepost_waiters",
        "Waiters in all queues, in the state of this node.",
    ),
    gauge(
        "fencepost_waiting_calls",
        "Calls on this node that wait in a queue. The node reports them to the leader as still \
         open.",
    ),
    counter(
        "fencepost_queued_total",
        "Waiters that joined a queue while this node was the leader.",
    ),
    labelled(
        "fencepost_hand_overs_total",
        &["by"],
        "Grants to the head of a queue while this node was the leader, either at the end of the \
         previous grant or by a promotion, if several grants ended together.",
    ),
    labelled(
        "fencepost_places_left_total",
        &["how"],
        "Waiters that left a queue without a grant while this node was the leader: withdrawn, \
         waited_out, superseded, detached.",
    ),
    gauge(
        "fencepost_register_marks",
        "Resources with a high-water mark in the guard register, in the state of this node; at \
         most 1,000,000.",
    ),
    gauge(
        "fencepost_register_bytes",
        "Memory for these marks, at most 167,772,160 bytes.",
    ),
    labelled(
        "fencepost_admissions_total",
        &["verdict"],
        "Verdicts of this node's guard register on presented tokens: admitted, stale, foreign, \
         ahead.",
    ),
    labelled(
        "fencepost_tokens_ahead_total",
        &["via"],
        "How often a token above every issued one was reported to this node or presented for \
         admission. It means that the issuer has lost grants or that the token is forged.",
    ),
    gauge(
        "fencepost_highest_token_ahead",
        "The highest such token since this process started, or 0 if there was none.",
    ),
    gauge(
        "fencepost_last_token",
        "The last token issued, or 0 if there is none.",
    ),
    counter(
        "fencepost_grants_total",
        "Grants that this node made as the leader without waiting. Grants after waiting are in \
         fencepost_hand_overs_total.",
    ),
    labelled(
        "fencepost_renewals_total",
        &["outcome"],
        "Renewals that this node processed as the leader: renewed, ended, unknown.",
    ),
    labelled(
        "fencepost_releases_total",
        &["outcome"],
        "Releases that this node processed as the leader: released, ended, unknown.",
    ),
    labelled(
        "fencepost_expiries_total",
        &["outcome"],
        "Expiries that this node proposed as the leader: expired, or void if a renewal or a \
         release came first.",
    ),
    labelled(
        "fencepost_refusals_total",
        &["reason"],
        "Acquires that this node refused as the leader: held, ended.",
    ),
    labelled(
        "fencepost_failures_total",
        &["reason"],
        "Failed calls, by the reason that the client got.",
    ),
    labelled(
        "fencepost_calls_total",
        &["method"],
        "Client calls to this node.",
    ),
    Metric {
        name: "fencepost_call_seconds",
        kind: MetricKind::Histogram,
        labels: &["method"],
        help: "Duration of client calls on this node in seconds, including forwarding to the \
               leader.",
    },
    counter(
        "fencepost_forwarded_calls_total",
        "Calls that this node forwarded to the leader. Each attempt counts.",
    ),
    counter(
        "fencepost_forwarded_in_total",
        "Calls that other nodes forwarded to this one.",
    ),
    labelled(
        "fencepost_proposals_total",
        &["command"],
        "Commands that this node proposed as the leader.",
    ),
    gauge(
        "fencepost_proposals_in_flight",
        "Proposals of this node that are not committed yet.",
    ),
    histogram(
        "fencepost_commit_seconds",
        "Time from a proposal to its outcome on the leader in seconds: replication, fsync and \
         apply.",
    ),
    histogram("fencepost_renewal_batch_size", "Renewals per log entry."),
    counter(
        "fencepost_read_barriers_total",
        "Quorum confirmations for linearizable reads. Several reads can share one.",
    ),
    histogram(
        "fencepost_fsync_seconds",
        "Duration of the flush of a group commit in seconds, including fdatasync.",
    ),
    histogram("fencepost_group_entries", "Log entries per group commit."),
    gauge(
        "fencepost_storage_bytes",
        "Size of the database file in bytes.",
    ),
    gauge(
        "fencepost_storage_free_bytes",
        "Free disk space for the data directory in bytes.",
    ),
    gauge(
        "fencepost_storage_sync_age_seconds",
        "Age of the oldest sync or audit write in progress, 0 if there is none. From 3 seconds on, \
         the disk counts as stuck.",
    ),
    gauge(
        "fencepost_storage_space_low",
        "1 if free disk space is below the configured minimum. The node then refuses new grants \
         while it is the leader.",
    ),
    gauge(
        "fencepost_access_file_hash",
        "A hash of the access file, which must be the same on all nodes, or 0 if there is none.",
    ),
    counter(
        "fencepost_access_reload_failures_total",
        "How often this node could not use its changed access file. The old rules stay.",
    ),
    counter(
        "fencepost_audit_failures_total",
        "Failed writes to the audit log. Their lines are missing.",
    ),
    gauge("fencepost_watchers", "Open watches on this node."),
    counter(
        "fencepost_watch_events_total",
        "Events that this node sent to watches.",
    ),
    counter(
        "fencepost_watches_lost_total",
        "Watches that could not start or resume because the history no longer contains their \
         cursor.",
    ),
    gauge(
        "fencepost_history_bytes",
        "Memory for recent events, kept for watches.",
    ),
    gauge(
        "fencepost_history_oldest_index",
        "The oldest cursor from which a watch can resume on this node.",
    ),
    gauge(
        "fencepost_process_resident_bytes",
        "Resident memory of this process in bytes.",
    ),
    counter(
        "fencepost_process_cpu_seconds_total",
        "CPU time of this process in seconds, user and system.",
    ),
    counter(
        "fencepost_log_lines_dropped_total",
        "Log lines dropped because standard error was too slow or failed.",
    ),
    counter(
        "fencepost_process_uptime_seconds_total",
        "Seconds since this process started.",
    ),
];
