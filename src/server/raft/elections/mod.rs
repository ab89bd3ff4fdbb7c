//! Changes the leader sooner than Raft's timeouts would.
//!
//! openraft runs the elections. A follower campaigns when it has heard no leader for the leader's lease and a random delay.
//! It first asks for pre-votes, which change no term, so a returning node cannot depose a healthy leader. This handles every
//! failure that silences the leader, but the cluster grants nothing while the timeout runs. And it never replaces a leader
//! that still sends heartbeats. This group adds two ways:
//!
//! - If the leader's process has exited, its machine refuses connections. The followers notice that, and campaign one after
//!   the other, without waiting for the timeout (`leader_exit`).
//! - A leader hands over to a chosen voter (`transfer`): on request, because its disk or its network fails (`hand_over`), or
//!   because it should not lead (`avoid_leading`).
//!
//! One function decides who follows, in all these cases and after an election timeout (`successor`). `candidates` gives it
//! the facts.
//!
//! Each way ends in an ordinary election, with a quorum of votes and Raft's comparison of logs. So a wrong guess here can cost
//! time, but no committed entry.
//!
//! `round_trips` measures the network, which sets the pace of these campaigns and shows who is near a majority. It warns if
//! the timeouts are too short. Slow disks are the subject of `disk::election_backoff`.
//!
//! Start with `successor`.

mod avoid_leading;
mod candidates;
mod hand_over;
mod leader_exit;
mod round_trips;
mod successor;
mod transfer;

pub(super) use leader_exit::campaign_when_leader_exits;
pub(super) use round_trips::measure_round_trips;
pub(super) use transfer::Transfers;
