//! Who has answered, and when.
//!
//! Many decisions depend on whether another node is alive: to serve a read, to change the members, to report ready.
//! One type, [`Liveness`], records who has answered, and when. `network` and `peer_port` write most records as messages
//! arrive, and the policies read them.
//!
//! # What counts as an answer
//!
//! The records differ on purpose, because a wrong answer has another price for each reader. Do not use one for another.
//! A Hello is the call that asks a node who it is.
//!
//! | question | what counts | dated by | reader |
//! |---|---|---|---|
//! | Did this node still lead after a read began? (`confirmed_by`) | Only replies to heartbeats that accept this node as the leader of this term. | The round in which the heartbeat was sent. No clock. | `proposals::read_index` |
//! | Is a member alive? (`last_contact`) | Replies to heartbeats or entries, as openraft counts them. `live_members` also excludes a member whose disk is stuck. | When the request was sent. | `live_members`, the status |
//! | For how long is it silent? (`silences`) | The same. | The same, or else when this leader first saw it. | `contact_log`, `members::replacement` |
//! | Was a member already lost under earlier leaders? (`record_absence`) | Heartbeats for its old data directory that reach the new node at its address, even refused ones. | When they arrived. | `members::replacement` on the leader, which gets it in a Hello reply |
//! | Does this follower have a leader? (`contact`) | Entries that it accepted, and heartbeats while Raft did not wait for the disk. Nothing while the disk is stuck. | When it accepted them. | Health checks, waiting calls |
//! | Does this leader have a quorum? (`contact`) | The last request that a quorum has answered. | When it was sent. | The same |
//! | Is this node ready during an election? (`serving_contact`) | The later of the two above. | The same. | Health checks |
//! | Which followers are fast? (`is_spare`, `fastest_first`) | Replies to entries, which include the disk. | From request to reply. | `network`, `elections` |
//! | Do the clocks agree? (`compare_clocks`) | Replies to votes and heartbeats. | When they arrived. | `proposals::token_floor` |
//! | How far away is a member? (`distances`) | Replies to Hello calls, which need no disk. | From request to reply. | `elections` |
//!
//! All ages are on the real clock, and not on Raft's: a node that was suspended has heard nothing during that time.
//!
//! The first row carries the safety of reads. A reply may be delayed for any time, so the time of its arrival says nothing
//! about the present. It proves only that the follower accepted this leader at some moment after the request was sent.
//!
//! # Files
//!
//! Start with `record`, which has [`Liveness`]. Its larger records are in `heartbeat_replies`, `absences`, `spare_followers`,
//! `distances`, `succession` and `peer_clocks`, and its verdicts in `cluster_contact`. Three policies build on it:
//!
//! - `current_leader` publishes who leads, even while Raft waits for the disk and does not know it yet.
//! - `live_members` gives the leader a view of the members that answer now, for a change or a transfer.
//! - `contact_log` logs when contact is lost, and when it returns.

mod absences;
pub(super) mod cluster_contact;
mod contact_log;
mod current_leader;
mod distances;
mod heartbeat_replies;
mod live_members;
mod peer_clocks;
mod record;
mod spare_followers;
mod succession;

pub(super) use absences::{Absence, decode_absences};
pub(super) use contact_log::log_contact_changes;
pub(super) use current_leader::CurrentLeader;
pub(super) use distances::{Distances, ROUND_TRIP_CALLS};
pub(super) use heartbeat_replies::HeartbeatReply;
pub(super) use live_members::{CAUGHT_UP_LAG_MAX, LeaderView, LiveMembers, Members};
pub(super) use peer_clocks::ClockComparison;
pub(super) use record::{Liveness, last_contact};
pub(super) use succession::Rank;
