//! The races in which a ticket could be resumed twice, or be refused wrongly.

use std::time::Duration;

use fencepost_proto::v1::StatusResponse;
use fencepost_testing::{
    history::{Outcome, applied::EndReason},
    test_client::{LockRequest, TestClient},
};
use tokio::{
    join,
    task::JoinHandle,
    time::{sleep, timeout},
};

use super::{LONG, acquire, check, ms, quiet};
use crate::{
    control::{
        Condition::{Held, Killed, Paused},
        Host,
    },
    scenario::Scenario,
    script::{Script, expect},
};

pub(super) const RESOURCE: &str = "ledger";

/// Much longer than a call needs to reach the leader, and shorter than an election timeout.
pub(super) const SLOW_SYNC: Duration = ms(100);

struct Ticket {
    request: LockRequest,
    token: u64,
}

struct Receiver {
    client: TestClient,
    request: LockRequest,
}

impl Receiver {
    async fn resume(&mut self) -> Outcome {
        expect(
            "a resume is decided",
            self.client.acquire(&mut self.request, LONG),
        )
        .await
    }

    fn spawn(mut self) -> JoinHandle<Outcome> {
        tokio::spawn(async move { self.resume().await })
    }

    /// Closes its call once that has reached the leader. Its outcome stays unknown.
    async fn resume_and_leave(&mut self) {
        let outcome = timeout(ms(40), self.resume()).await;
        assert!(outcome.is_err(), "{outcome:?}");
    }
}

impl Script {
    /// It opens its connection with a read, so that a later call needs only one message.
    pub(super) async fn client_at(&mut self, host: Host) -> TestClient {
        let mut client = self.clients.test_client(host.into());
        client.prefer(host.into()).inspect(RESOURCE).await;
        client.prefer(host.into());
        for node in &mut client.nodes {
            *node = node.with_deadline(Duration::from_secs(20));
        }
        client
    }

    async fn ticket(&mut self) -> Ticket {
        let mut sender = self.clients.test_client(10);
        let mut request = sender.request(RESOURCE, "sender", LONG);
        let token = acquire(&mut sender, &mut request).await;
        assert_eq!(sender.renew(&request, token).await, Outcome::Renewed);
        Ticket { request, token }
    }

    async fn receiver(&mut self, ticket: &Ticket, host: Host) -> Receiver {
        let mut client = self.client_at(host).await;
        let request = client.resume_request(&ticket.request, ticket.token);
        Receiver { client, request }
    }

    /// Returns once the waiter is in the queue. The task returns its token.
    pub(super) async fn add_waiter(&mut self, leader: Host) -> JoinHandle<u64> {
        let mut client = self.client_at(leader).await;
        let mut request = client.waiting_request(RESOURCE, "waiter", LONG, LONG);
        let waiter = tokio::spawn(async move { acquire(&mut client, &mut request).await });
        let node = self.node(leader);
        expect("the waiter is queued", async {
            while node.queue_position(RESOURCE, "waiter").await.unwrap().0 == 0 {}
        })
        .await;
        waiter
    }

    /// Returns the node that a host has voted for, if that vote is synced and for a later term than `term`.
    pub(super) fn vote_after(&self, host: Host, term: u64) -> Option<Host> {
        let vote = self.control.machines()[&host].disk.vote()?;
        vote.node_id.filter(|_| vote.term > term)?.try_into().ok()
    }
}

#[track_caller]
fn token(outcome: Outcome) -> u64 {
    match outcome {
        Outcome::Granted(granted) => granted.token,
        other => panic!("not granted: {other:?}"),
    }
}

#[track_caller]
fn assert_refused(outcome: &Outcome, reason: EndReason) {
    let is_refused = matches!(outcome, Outcome::TicketRefused { how, .. } if *how == Some(reason));
    assert!(is_refused, "{outcome:?}");
}

#[test]
fn one_of_two_resumes_at_once_is_granted_before_the_waiter() {
    check(quiet, |mut script| async move {
        let [leader, followers @ ..] = script.start().await;
        let ticket = script.ticket().await;
        let waiter = script.add_waiter(leader).await;
        let mut first = script.receiver(&ticket, leader).await;
        let mut second = script.receiver(&ticket, followers[0]).await;
        let slow = script.slow_down(&followers, SLOW_SYNC);
        let (granted, refused) = join!(first.resume(), second.resume());
        drop(slow);
        assert_refused(&refused, EndReason::Superseded);
        let resumed = token(granted);
        assert!(!waiter.is_finished());
        first.client.release(&first.request, resumed, LONG).await;
        assert!(waiter.await.unwrap() > resumed);
        script.verify().await;
    });
}

#[test]
fn a_duplicate_waits_for_a_resume_whose_caller_has_left() {
    check(quiet, |mut script| async move {
        let [leader, followers @ ..] = script.start().await;
        let ticket = script.ticket().await;
        let mut first = script.receiver(&ticket, leader).await;
        let mut duplicate = script.receiver(&ticket, leader).await;
        let slow = script.slow_down(&followers, SLOW_SYNC);
        first.resume_and_leave().await;
        assert_refused(&duplicate.resume().await, EndReason::Superseded);
        drop(slow);
        let retry = first.client.send(&mut first.request).await;
        assert!(token(retry.unwrap()) > ticket.token);
        script.verify().await;
    });
}

/// In its state, a used ticket is still live, and the next one does not exist.
#[test]
fn a_deposed_leader_neither_grants_nor_refuses() {
    check(quiet, |mut script| async move {
        let [old, followers @ ..] = script.start().await;
        let used = script.ticket().await;
        let mut winner = script.receiver(&used, followers[0]).await;
        let duplicate = script.receiver(&used, old).await;
        let mut client = script.client_at(old).await;
        let paused = script.control.impose([Paused(old)]);
        let isolated = script.isolate(old, followers);
        script
            .until("an election", || script.control.leader() != Some(old))
            .await;
        let next = token(winner.resume().await);
        let request = client.resume_request(&winner.request, next);
        let next = Receiver { client, request }.spawn();
        sleep(ms(20)).await;
        let duplicate = duplicate.spawn();
        sleep(ms(20)).await;
        drop(paused);
        sleep(ms(300)).await;
        drop(isolated);
        assert_refused(&duplicate.await.unwrap(), EndReason::Superseded);
        token(next.await.unwrap());
        script.verify().await;
    });
}

/// Both followers have the entry, and neither knows that it is committed. A duplicate waits at each for the election.
#[test]
fn a_new_leader_first_applies_the_resume_of_its_predecessor() {
    check(quiet, |mut script| async move {
        let [old, followers @ ..] = script.start().await;
        let ticket = script.ticket().await;
        let mut first = script.receiver(&ticket, old).await;
        let mut one = script.receiver(&ticket, followers[0]).await;
        let mut other = script.receiver(&ticket, followers[1]).await;
        let held = script.control.impose(followers.map(|host| Held(host, old)));
        first.resume_and_leave().await;
        let killed = script.control.impose([Killed(old)]);
        let slow = script.slow_down(&followers, SLOW_SYNC);
        drop(held);
        sleep(ms(20)).await;
        let outcomes = join!(one.resume(), other.resume());
        assert_refused(&outcomes.0, EndReason::Superseded);
        assert_refused(&outcomes.1, EndReason::Superseded);
        drop((killed, slow));
        script.verify().await;
    });
}

/// One resume has passed the check of the first term, and another one waits for it.
#[test]
fn a_leader_that_returns_grants_no_resume_of_its_earlier_term() {
    check(quiet, |mut script| async move {
        let [old, followers @ ..] = script.start().await;
        let ticket = script.ticket().await;
        let mut checked = script.receiver(&ticket, old).await;
        let waiting = script.receiver(&ticket, old).await;
        let mut winner = script.receiver(&ticket, followers[0]).await;
        let isolated = script.isolate(old, followers);
        checked.resume_and_leave().await;
        let waiting = waiting.spawn();
        script
            .until("an election", || script.control.leader() != Some(old))
            .await;
        let resumed = token(winner.resume().await);
        drop(isolated);
        script.wait_until_caught_up().await;
        let operator = &script.nemesis.operator;
        operator.transfer_leader(Some(old.into())).await.unwrap();
        assert_refused(&waiting.await.unwrap(), EndReason::Superseded);
        let retry = checked.client.send(&mut checked.request).await;
        assert_refused(&retry.unwrap(), EndReason::Superseded);
        let next = Ticket {
            request: winner.request,
            token: resumed,
        };
        token(script.receiver(&next, old).await.resume().await);
        script.verify().await;
    });
}

/// The state machine would let the second attempt pass its tombstone.
#[test]
fn a_withdrawn_resume_leaves_the_ticket_to_another_for_good() {
    check(quiet, |mut script| async move {
        let [leader, follower, _] = script.start().await;
        let ticket = script.ticket().await;
        let mut withdrawn = script.receiver(&ticket, leader).await;
        let Receiver { client, request } = &mut withdrawn;
        client.withdraw(request, LONG).await;
        let late = client.send(request).await.unwrap();
        assert!(matches!(late, Outcome::LeftQueue(_)), "{late:?}");
        token(script.receiver(&ticket, follower).await.resume().await);
        assert_refused(&withdrawn.resume().await, EndReason::Superseded);
        script.verify().await;
    });
}

/// The release is in the log, but not applied, when the first resume is checked.
#[test]
fn a_ticket_that_ends_after_the_check_yields_only_a_free_resource() {
    check(quiet, |mut script| async move {
        let [leader, followers @ ..] = script.start().await;
        for has_waiter in [false, true] {
            let ticket = script.ticket().await;
            let mut sender = script.client_at(leader).await;
            let mut first = script.receiver(&ticket, leader).await;
            let mut second = script.receiver(&ticket, leader).await;
            let waiter = match has_waiter {
                true => Some(script.add_waiter(leader).await),
                false => None,
            };
            let _slow = script.slow_down(&followers, SLOW_SYNC);
            let (released, first, second) = join!(
                sender.release(&ticket.request, ticket.token, LONG),
                async {
                    sleep(ms(20)).await;
                    first.resume().await
                },
                async {
                    sleep(ms(40)).await;
                    second.resume().await
                },
            );
            assert_eq!(released, Outcome::Released);
            assert_refused(&second, EndReason::Released);
            match waiter {
                Some(waiter) => {
                    assert_refused(&first, EndReason::Released);
                    waiter.await.unwrap();
                }
                None => assert!(token(first) > ticket.token),
            }
        }
        script.verify().await;
    });
}

/// The revocation is in the log, but not applied, when the first resume is checked.
#[test]
fn a_ticket_with_a_pending_revocation_is_not_resumed() {
    check(quiet, |mut script| async move {
        let [leader, followers @ ..] = script.start().await;
        let ticket = script.ticket().await;
        let mut first = script.receiver(&ticket, leader).await;
        let mut second = script.receiver(&ticket, followers[0]).await;
        let refused = script.race_with_revocation(leader, ticket.token, first.resume());
        assert_refused(&refused.await, EndReason::Revoked);
        assert_refused(&second.resume().await, EndReason::Revoked);
        script.assert_pending(leader, ticket.token).await;
        script.verify().await;
    });
}

/// Five nodes, whose elections and read barriers outlast some syncs of 400 ms.
fn five_nodes(seed: u64) -> Scenario {
    Scenario {
        nodes: 5,
        flags: vec![
            ("heartbeat", "200ms"),
            ("election-min", "1500ms"),
            ("election-max", "2500ms"),
        ],
        ..quiet(seed)
    }
}

/// As in figure 8 of the Raft paper, the second leader removes an entry from the log of the first, and the third one commits
/// it. The entry is a resume behind the release of its ticket. A duplicate has passed a read barrier, and waits for this resume.
#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_duplicate_is_not_refused_while_a_discarded_resume_can_still_commit() {
    check(five_nodes, |mut script| async move {
        script.wait_for_cluster().await;
        let ticket = script.ticket().await;
        let mut hosts = [1, 2, 3, 4, 5];
        hosts.sort_by_key(|host| Some(*host) == script.control.leader());
        let [first, second, third, voters @ ..] = hosts;
        let mut sender = script.client_at(first).await;
        let resume = script.receiver(&ticket, first).await;
        let duplicate = script.receiver(&ticket, first).await;
        let (old, before) = (script.node(hosts[4]), script.status(first).await);
        tokio::spawn(async move { old.transfer_leader(first.into()).await });
        script
            .until("the transfer", || script.control.leader() == Some(first))
            .await;

        // All three calls arrive before the first commit of this term. Only `third` gets the entry of the resume.
        let stuck = script.slow_down(&voters, LONG);
        let slow = script.slow_down(&[third], ms(400));
        let Ticket {
            request,
            token: sent,
        } = ticket;
        let release = tokio::spawn(async move { sender.release(&request, sent, LONG).await });
        sleep(ms(40)).await;
        let resume = resume.spawn();
        sleep(ms(40)).await;
        let duplicate = duplicate.spawn();
        // The blank entry and the floor come first.
        let released_at = before.last_log_index + 3;
        let has_release = |all: &[StatusResponse]| all[0].last_log_index == released_at;
        expect(
            "the release is replicated",
            script.wait_for(&[second], has_release),
        )
        .await;
        let behind = script.control.impose([Held(first, second)]);
        assert_eq!(release.await.unwrap(), Outcome::Released);
        sleep(ms(500)).await;
        let deposed = script.control.impose(voters.map(|host| Held(first, host)));
        let unread = voters.map(|host| Held(host, third));
        let paused = script
            .control
            .impose(unread.into_iter().chain([Paused(third)]));
        let unheard = script.control.impose([Held(second, third)]);
        drop((stuck, slow));

        // The entries of the second leader reach only the first.
        let has_voted = |host: &Host| script.vote_after(*host, before.term + 1) == Some(second);
        script
            .until("an election", || voters.iter().all(has_voted))
            .await;
        let alone = script.control.impose(voters.map(|host| Held(second, host)));
        drop((behind, deposed));
        sleep(ms(1_000)).await;
        assert_eq!(script.status(first).await.applied_index, released_at);

        let killed = script.control.impose([Killed(first), Killed(second)]);
        drop(paused);
        assert!(token(resume.await.unwrap()) > sent);
        assert_refused(&duplicate.await.unwrap(), EndReason::Released);
        drop((killed, alone, unheard));
        script.verify().await;
    });
}
