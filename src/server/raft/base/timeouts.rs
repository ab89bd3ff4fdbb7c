//! How long a node waits for another one.
//!
//! Operators describe their network with `election_min`: ten round trips. The timeouts of the network grow with it.

use std::time::Duration;

use super::config::Timing;

const ROUND_TRIPS_ADVISED: u32 = 10;

impl Timing {
    /// Names the settings for a round trip.
    pub(in crate::raft) fn advice_for(round_trip: Duration) -> String {
        let min = (round_trip * ROUND_TRIPS_ADVISED).as_millis();
        let min = min.next_multiple_of(100);
        let max = 2 * min;
        format!("start all nodes with --election-min {min}ms --election-max {max}ms")
    }

    /// How far a suspension of this process advances Raft's clock. That covers the stops of a CPU limit, and usually makes the next
    /// heartbeat due. Most of the leader's lease and of a ping's timeout is left for the replies.
    pub(in crate::raft) fn suspension_counted_max(&self) -> Duration {
        (self.election_max / 3).min(Duration::from_millis(500))
    }

    /// For a new connection: DNS, TCP, TLS and the first HTTP/2 frame take one round trip each. TCP repeats its first
    /// packet at growing intervals, so a longer timeout would delay the recovery from a partition.
    pub(in crate::raft) fn connect_timeout(&self) -> Duration {
        self.election_min.max(Duration::from_secs(2))
    }

    /// For a Hello call or a probe, which often opens a connection. A starting node waits this long for a silent member.
    pub(in crate::raft) fn hello_timeout(&self) -> Duration {
        self.election_min.max(Duration::from_secs(1))
    }

    /// For a heartbeat. The next one waits for it, and must arrive before the follower's election timeout.
    pub(in crate::raft) fn heartbeat_timeout(&self) -> Duration {
        self.election_min
    }

    /// For a pre-vote, which needs no disk. An older reply would say nothing about the present leader.
    pub(in crate::raft) fn pre_vote_timeout(&self) -> Duration {
        self.election_max
    }

    /// For a round of heartbeats that confirms the leader, or finds the members that are alive.
    pub(in crate::raft) fn round_timeout(&self) -> Duration {
        self.election_max.max(Duration::from_secs(1))
    }

    /// For any contact with the cluster, before a node ends its watches and its waiting calls count as unacknowledged.
    pub(in crate::raft) fn recent_contact_timeout(&self) -> Duration {
        2 * self.election_max
    }

    /// From the last heartbeat of a leader to the first one of its successor: the lease, a random timeout, and the votes.
    pub(in crate::raft) fn failover_timeout(&self) -> Duration {
        3 * self.election_max
    }

    /// For the responses of a leader that has been replaced. After a transfer it is healthy, and still answers its calls.
    pub(in crate::raft) fn last_responses_timeout(&self) -> Duration {
        self.election_min
    }

    /// For a reply that waits for the other node's disk: to a vote request, to entries, to a transfer. Sending the request
    /// again would not make the disk faster, and pings detect a broken connection sooner.
    pub(in crate::raft) fn disk_reply_timeout(&self) -> Duration {
        self.election_max.max(Duration::from_secs(10))
    }
}
