//! A follower refuses damaged and outdated calls. The script sends them in the name of the leader.

use std::fmt::Debug;

use fencepost_issuer::Machine;
use fencepost_server::{
    peer_v1::{
        AppendRequest, Ballot, Envelope, LogId, SnapshotHead, SnapshotRequest, VoteRequest,
        append_reply::Outcome, peer_client::PeerClient, snapshot_request::Part,
    },
    store::{self, ClusterBinding, ClusterId},
};
use futures_util::{StreamExt, stream};
use tokio::{
    join,
    time::{sleep, timeout},
};
use tonic::{Status, transport::Channel};

use super::{LONG, check, ms, patient};
use crate::{
    clients::channel,
    control::{Condition::Paused, Host, PEER_PORT, address},
    log, observer,
    script::Script,
};

/// Beyond the end of the log.
const LATER_INDEX: u64 = 50;

struct ScriptedLeader {
    channel: Channel,
    envelope: Envelope,
    binding: ClusterBinding,
    /// The last entry, which is committed and has the present term.
    last: LogId,
}

impl ScriptedLeader {
    async fn new(script: &Script, leader: Host, follower: Host) -> Self {
        log::expect_error("refused");
        let [from, to] = [leader, follower]
            .map(|host| script.control.machines()[&host].disk.identity().unwrap());
        // The secret of a process is on no disk. In each envelope, it follows the receiver, as field 9 with 16 bytes.
        let before = [&to.instance.to_bytes()[..], &[0x4a, 16]].concat();
        let sent = observer::capture(address(follower, PEER_PORT), ms(1_200)).await;
        let secret = sent
            .windows(before.len() + 16)
            .find_map(|bytes| bytes.strip_prefix(&before[..]));
        let binding = from.binding().unwrap().clone();
        let envelope = Envelope {
            cluster_id: binding.cluster.to_bytes().to_vec().into(),
            cluster_key: vec![0; 16].into(),
            sender_id: from.node_id,
            sender_instance: from.instance.to_bytes().to_vec().into(),
            sender_secret: secret.unwrap().to_vec().into(),
            receiver_id: to.node_id,
            receiver_instance: to.instance.to_bytes().to_vec().into(),
            ..Envelope::default()
        };
        let status = script.status(follower).await;
        Self {
            channel: channel(follower, PEER_PORT, LONG),
            envelope,
            binding,
            last: LogId {
                term: status.term,
                index: status.committed_index,
            },
        }
    }

    fn peer(&self) -> PeerClient<Channel> {
        PeerClient::new(self.channel.clone())
    }

    fn ballot(&self, term: u64, committed: bool) -> Ballot {
        Ballot {
            term,
            node_id: self.envelope.sender_id,
            committed,
        }
    }

    /// Sends a heartbeat that is valid before the `edit`.
    async fn heartbeat(&self, edit: impl FnOnce(&mut AppendRequest)) -> Result<Outcome, Status> {
        let mut request = AppendRequest {
            envelope: Some(self.envelope.clone()),
            leader: Some(self.ballot(self.last.term, true)),
            previous: Some(self.last),
            ..AppendRequest::default()
        };
        edit(&mut request);
        let reply = self.peer().heartbeat(request).await?;
        Ok(reply.into_inner().outcome.unwrap())
    }

    /// Asks for a vote as the chosen node of a transfer. Returns whether it is granted.
    async fn campaign(&self, term: u64, last: Option<LogId>) -> Result<bool, Status> {
        let request = VoteRequest {
            envelope: Some(self.envelope.clone()),
            candidate: Some(self.ballot(term, false)),
            last,
            pre_vote: false,
            transfer: true,
        };
        Ok(self.peer().vote(request).await?.into_inner().granted)
    }

    fn head(&self, bytes: u64) -> SnapshotHead {
        SnapshotHead {
            envelope: Some(self.envelope.clone()),
            leader: Some(self.ballot(self.last.term, true)),
            meta: header(self.last.term, LATER_INDEX, &one_voter()).into(),
            chunks: 0,
            bytes,
        }
    }

    /// Sends a snapshot of `cluster` at [`LATER_INDEX`], which is valid before the `edit`.
    async fn snapshot(
        &self,
        cluster: ClusterId,
        edit: impl FnOnce(&mut SnapshotHead),
    ) -> Result<(), Status> {
        let mut machine = Machine::new(self.binding.issuer.clone(), cluster);
        for index in 1..=LATER_INDEX {
            machine
                .apply_blank(store::LogId::new(self.last.term, index))
                .unwrap();
        }
        let state: Vec<u8> = machine.snapshot().flatten().collect();
        let mut head = self.head(state.len() as u64);
        edit(&mut head);
        let parts = [Part::Head(head), Part::Chunk(state.into())]
            .map(|part| SnapshotRequest { part: Some(part) });
        let mut replies = self.peer().snapshot(stream::iter(parts)).await?;
        while replies.get_mut().message().await?.is_some() {}
        Ok(())
    }
}

/// Encodes the header of a snapshot that ends with this entry.
fn header(term: u64, index: u64, members: &[u8]) -> Vec<u8> {
    [
        &[1, 1][..],
        &term.to_be_bytes(),
        &index.to_be_bytes(),
        &[0],
        members,
    ]
    .concat()
}

/// Encodes one configuration with node 1, and an empty record of that node.
fn one_voter() -> Vec<u8> {
    let (count, id) = (1_u32.to_be_bytes(), 1_u64.to_be_bytes());
    [&count[..], &count, &id, &count, &id, &[0; 24]].concat()
}

#[track_caller]
fn assert_fails(result: Result<impl Debug, Status>, cause: &str) {
    let error = result.expect_err(cause);
    assert!(error.message().contains(cause), "{error}");
}

#[test]
fn an_invalid_snapshot_is_refused() {
    check(patient, |mut script| async move {
        let [host, follower, other] = script.start().await;
        let leader = ScriptedLeader::new(&script, host, follower).await;
        let _paused = script.control.impose([host, other].map(Paused));
        let (ours, term) = (leader.binding.cluster, leader.last.term);
        for (meta, cause) in [
            (
                header(term, LATER_INDEX + 1, &one_voter()),
                "its header names",
            ),
            (header(term + 1, LATER_INDEX, &one_voter()), "is newer than"),
            (header(term, LATER_INDEX, &[0; 8]), "no voters"),
        ] {
            assert_fails(
                leader.snapshot(ours, |it| it.meta = meta.into()).await,
                cause,
            );
        }
        assert_fails(
            leader.snapshot(ours, |it| it.bytes += 1).await,
            "ended after",
        );
        assert_fails(leader.snapshot(ours, |it| it.bytes -= 1).await, "is longer");
        assert_fails(
            leader.snapshot(ours, |it| it.bytes = u64::MAX).await,
            "is larger",
        );
        assert_fails(
            leader.snapshot(ClusterId::new(1), |_| {}).await,
            "another cluster",
        );

        let next = Some(leader.ballot(term + 1, true));
        let contradict = |head: &mut SnapshotHead| {
            (head.leader, head.meta) = (next, header(term + 1, 1, &one_voter()).into());
        };
        assert_fails(leader.snapshot(ours, contradict).await, "does not follow");
        assert!(leader.campaign(term + 1, Some(leader.last)).await.unwrap());
        leader.heartbeat(|it| it.leader = next).await.unwrap();
        sleep(ms(100)).await;
        assert_fails(leader.snapshot(ours, contradict).await, "contradicts");
        assert_eq!(
            script.status(follower).await.applied_index,
            leader.last.index
        );
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_snapshot_whose_sender_stalls_is_given_up() {
    check(patient, |mut script| async move {
        let [host, follower, _] = script.start().await;
        let leader = ScriptedLeader::new(&script, host, follower).await;
        let part = Some(Part::Head(leader.head(1)));
        let parts = stream::iter([SnapshotRequest { part }]).chain(stream::pending());
        let mut replies = leader.peer().snapshot(parts).await.unwrap().into_inner();
        assert!(replies.message().await.unwrap().is_some());
        let end = timeout(ms(31_000), replies.message()).await;
        assert_fails(end.expect("the receiver gives up"), "stopped sending");
    });
}

#[test]
fn invalid_entries_terms_and_senders_are_refused() {
    check(patient, |mut script| async move {
        let [host, follower, other] = script.start().await;
        let leader = ScriptedLeader::new(&script, host, follower).await;
        let LogId { term, index } = leader.last;
        // The first byte of a blank entry is 1, and that of a command 2.
        for (term, kind, cause) in [
            (term - 1, 1, "has term"),
            (term + 1, 1, "has term"),
            (term, 2, "command"),
        ] {
            let entry = [&term.to_be_bytes()[..], &[0, 0, 0, 1, kind]].concat();
            assert_fails(
                leader.heartbeat(|it| it.entries = entry.into()).await,
                cause,
            );
        }
        let later = Some(LogId {
            term: term + 1,
            index,
        });
        assert_fails(
            leader.heartbeat(|it| it.committed = later).await,
            "it names term",
        );

        let foreign = Ballot {
            node_id: other.into(),
            ..leader.ballot(term, true)
        };
        for (ballot, cause) in [
            (foreign, "must not call"),
            (leader.ballot(term, false), "must not call"),
            (leader.ballot(1 << 30, true), "far above"),
        ] {
            assert_fails(leader.heartbeat(|it| it.leader = Some(ballot)).await, cause);
        }

        let send = |edit: fn(&mut Envelope)| {
            leader.heartbeat(move |it| edit(it.envelope.as_mut().unwrap()))
        };
        assert_fails(
            send(|it| it.cluster_id = vec![1; 16].into()).await,
            "belongs to cluster",
        );
        assert_fails(
            send(|it| it.sender_instance = vec![1; 16].into()).await,
            "is known here",
        );
        assert_fails(
            send(|it| it.sender_secret = vec![1; 16].into()).await,
            "cannot confirm",
        );
        assert_fails(
            send(|it| it.receiver_instance = vec![1; 16].into()).await,
            "the call is for",
        );
        script.verify().await;
    });
}

#[test]
fn a_vote_needs_a_fit_candidate_and_binds_the_voter_at_once_and_after_a_restart() {
    check(patient, |mut script| async move {
        let [host, voter, other] = script.start().await;
        let leader = ScriptedLeader::new(&script, host, voter).await;
        let (term, last) = (leader.last.term, Some(leader.last));
        let _paused = script.control.impose([host, other].map(Paused));
        assert_fails(leader.campaign(term + 1, None).await, "lacks entries");

        let slow = script.slow_down(&[voter], ms(200));
        let (granted, reply) = join!(leader.campaign(term + 1, last), async {
            sleep(ms(50)).await;
            leader.heartbeat(|_| {}).await
        });
        assert!(granted.unwrap());
        assert_eq!(script.vote_after(voter, term), Some(host));
        assert!(matches!(reply, Ok(Outcome::Higher(_))), "{reply:?}");
        drop(slow);
        script.restart(voter).await;
        assert_eq!(script.status(voter).await.term, term + 1);
    });
}

#[test]
fn only_a_transfer_by_the_present_leader_overrides_its_lease() {
    check(patient, |mut script| async move {
        let [old, voter, new] = script.start().await;
        let candidate = ScriptedLeader::new(&script, old, voter).await;
        script.node(old).transfer_leader(new.into()).await.unwrap();
        script.wait_until_caught_up().await;
        let (term, index) = (script.last_term().unwrap(), LATER_INDEX);
        let last = Some(LogId { term, index });
        assert!(!candidate.campaign(term + 2, last).await.unwrap());
        assert!(candidate.campaign(term + 1, last).await.unwrap());
    });
}
