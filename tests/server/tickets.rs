//! Of all requests that resume one ticket, at most one is granted.

use std::time::Duration;

use fencepost_proto::v1::{
    self, EndedHow, issuer_client::IssuerClient, resume_response::Outcome,
    tickets_client::TicketsClient, withdraw_response::Outcome as Withdrawn,
};
use fencepost_testing::waiting::{TIMEOUT, eventually, wait_until};
use futures_util::future::join_all;
use tonic::{Code, Status, transport::Channel};

use crate::{
    access::{channel, files},
    nodes::{Nodes, acquire, assert_invalid, error_info, expect_token, inspect, release, value},
    stalled_output::Pipe,
    tls_files::Files,
    waiters::{LONG_MS, PendingAcquire, wait},
};

/// The first copy of a request for the ticket of the holder `sender` on the resource `r`.
pub(crate) fn resume(token: u64, id: &str) -> v1::ResumeRequest {
    v1::ResumeRequest {
        resource: "r".into(),
        holder: "sender".into(),
        token,
        issuer: "fencepost".into(),
        ttl_ms: LONG_MS,
        request_id: id.to_owned().into(),
        attempt: 1,
    }
}

/// Repeats the request while the cluster has no leader.
pub(crate) async fn send(
    channel: Channel,
    mut request: v1::ResumeRequest,
) -> Result<Outcome, Status> {
    let mut tickets = TicketsClient::new(channel);
    let check = async || match tickets.resume(request.clone()).await {
        Ok(response) => Some(Ok(response.into_inner().outcome.unwrap())),
        Err(status) if status.code() == Code::Unavailable => {
            request.attempt += 1;
            None
        }
        Err(status) => Some(Err(status)),
    };
    eventually("the cluster decides a resume", TIMEOUT, check).await
}

async fn ticket(nodes: &Nodes, n: usize) -> u64 {
    expect_token(&mut nodes.issuer(n), acquire("r", "sender", LONG_MS)).await
}

async fn live_token(nodes: &Nodes, n: usize) -> Option<u64> {
    let found = nodes.issuer(n).inspect(inspect("r")).await.unwrap();
    let grant = found.into_inner().grant?;
    Some(value(grant.token.as_ref()))
}

fn granted(outcome: Outcome) -> v1::Granted {
    match outcome {
        Outcome::Granted(granted) => granted,
        other => panic!("not granted: {other:?}"),
    }
}

fn refused(how: EndedHow) -> Outcome {
    Outcome::Refused(v1::TicketRefused { how: how.into() })
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_many_requests_at_all_nodes_gets_a_higher_token() {
    let nodes = Nodes::start(3).await;
    let mut token = ticket(&nodes, nodes.leader().await).await;
    for round in 0..10 {
        let call = |n: usize| send(nodes.raw(n % 3), resume(token, &format!("{round}/{n}")));
        let outcomes = join_all((0..12).map(call)).await;
        let mut outcomes: Vec<_> = outcomes.into_iter().map(Result::unwrap).collect();
        outcomes.retain(|outcome| *outcome != refused(EndedHow::Superseded));
        assert_eq!(outcomes.len(), 1, "{outcomes:?}");
        let next = value(granted(outcomes[0]).token.as_ref());
        assert!(next > token);
        assert_eq!(live_token(&nodes, round % 3).await, Some(next));
        token = next;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_repeats_the_grant_only_for_its_request() {
    let mut nodes = Nodes::start(3).await;
    let leader = nodes.leader().await;
    let token = ticket(&nodes, leader).await;
    let first = granted(send(nodes.raw(leader), resume(token, "a")).await.unwrap());
    nodes.crash(leader).await;
    let other = (leader + 1) % 3;
    let duplicate = send(nodes.raw(other), resume(token, "b")).await;
    assert_eq!(duplicate.unwrap(), refused(EndedHow::Superseded));
    let again = granted(send(nodes.raw(other), resume(token, "a")).await.unwrap());
    assert_eq!((again.token, again.replayed), (first.token, true));

    let own = release("r", "sender", value(first.token.as_ref()));
    nodes.issuer(other).release(own).await.unwrap();
    for (id, how) in [("a", EndedHow::Released), ("c", EndedHow::Superseded)] {
        let late = send(nodes.raw(other), resume(token, id)).await;
        assert_eq!(late.unwrap(), refused(how));
    }
    assert_eq!(live_token(&nodes, other).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_gets_the_lock_after_the_receiver() {
    let nodes = Nodes::start(1).await;
    let token = ticket(&nodes, 0).await;
    let waiter = PendingAcquire::start(&nodes, 0, wait("waiter"));
    let queue = async || {
        let found = nodes.issuer(0).inspect(inspect("r")).await.unwrap();
        found.into_inner().queue
    };
    let is_queued = async || (queue().await == 1).then_some(());
    eventually("the waiter is in the queue", TIMEOUT, is_queued).await;
    let resumed = granted(send(nodes.raw(0), resume(token, "a")).await.unwrap());
    let resumed = value(resumed.token.as_ref());

    let mut issuer = nodes.issuer(0);
    issuer.release(release("r", "sender", token)).await.unwrap();
    assert_eq!(live_token(&nodes, 0).await, Some(resumed));
    assert_eq!(queue().await, 1);
    let own = release("r", "sender", resumed);
    issuer.release(own).await.unwrap();
    assert!(value(waiter.granted().await.token.as_ref()) > resumed);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ticket_that_has_ended_is_refused_with_its_cause() {
    let nodes = Nodes::start(1).await;
    let released = ticket(&nodes, 0).await;
    let request = release("r", "sender", released);
    nodes.issuer(0).release(request).await.unwrap();
    let expired = expect_token(&mut nodes.issuer(0), acquire("r", "sender", 100)).await;
    let is_free = async || live_token(&nodes, 0).await.is_none().then_some(());
    eventually("the ticket expires", TIMEOUT, is_free).await;
    // An Acquire would supersede this later grant of the same holder.
    let live = ticket(&nodes, 0).await;
    for (token, how) in [
        (released, EndedHow::Released),
        (expired, EndedHow::Expired),
        (live + 1, EndedHow::Unspecified),
    ] {
        let outcome = send(nodes.raw(0), resume(token, "a")).await;
        assert_eq!(outcome.unwrap(), refused(how));
    }
    for (resource, holder) in [("other", "sender"), ("r", "other")] {
        let request = v1::ResumeRequest {
            resource: resource.into(),
            holder: holder.into(),
            ..resume(live, "a")
        };
        let outcome = send(nodes.raw(0), request).await;
        assert_eq!(outcome.unwrap(), refused(EndedHow::Unspecified));
    }
    assert_eq!(live_token(&nodes, 0).await, Some(live));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_withdrawn_request_leaves_the_ticket_to_another_and_cannot_displace_it() {
    let nodes = Nodes::start(1).await;
    let token = ticket(&nodes, 0).await;
    let withdrawal = v1::WithdrawRequest {
        resource: "r".into(),
        holder: "sender".into(),
        request_id: "a".into(),
        attempt: 1,
        asked_at: None,
    };
    nodes.issuer(0).withdraw(withdrawal).await.unwrap();
    let late = send(nodes.raw(0), resume(token, "a")).await.unwrap();
    assert!(matches!(late, Outcome::Left(_)), "{late:?}");
    let winner = granted(send(nodes.raw(0), resume(token, "b")).await.unwrap());
    // The state machine would let this attempt pass the tombstone.
    let later = v1::ResumeRequest {
        attempt: 2,
        ..resume(token, "a")
    };
    let outcome = send(nodes.raw(0), later).await;
    assert_eq!(outcome.unwrap(), refused(EndedHow::Superseded));
    let winner = value(winner.token.as_ref());
    assert_eq!(live_token(&nodes, 0).await, Some(winner));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_request_leaves_the_ticket_valid() {
    let nodes = Nodes::start(1).await;
    let request = v1::AcquireRequest {
        request_id: "of the sender".into(),
        ..acquire("r", "sender", LONG_MS)
    };
    let token = expect_token(&mut nodes.issuer(0), request).await;
    let fail = async |request| error_info(&send(nodes.raw(0), request).await.unwrap_err());
    let with = |change: fn(&mut v1::ResumeRequest)| {
        let mut request = resume(token, "a");
        change(&mut request);
        request
    };
    assert_invalid(&fail(with(|it| it.issuer = "other".into())).await, "issuer");
    assert_invalid(&fail(with(|it| it.issuer.clear())).await, "issuer");
    assert_invalid(&fail(with(|it| it.token = 0)).await, "token");
    assert_invalid(&fail(with(|it| it.ttl_ms = 0)).await, "ttl_ms");
    let (_, reason, _) = fail(resume(token, "of the sender")).await;
    assert_eq!(reason, "REQUEST_ID_REUSED");
    // The node makes an id.
    let resumed = granted(send(nodes.raw(0), resume(token, "")).await.unwrap());
    assert!(!resumed.replayed && resumed.lease_ms == LONG_MS);
    let (_, reason, _) = fail(resume(token, "of the sender")).await;
    assert_eq!(reason, "REQUEST_ID_REUSED");
}

/// A follower can apply the release first, and report it to a watch.
#[tokio::test(flavor = "multi_thread")]
async fn a_release_counts_that_the_leader_has_committed_but_not_applied() {
    let mut nodes = Nodes::prepare(1);
    let pipe = Pipe::new(nodes.dir.path().join("audit.log"));
    nodes.set(0, "audit-log", pipe.path.to_str().unwrap());
    nodes.run_all().await;
    let token = ticket(&nodes, 0).await;
    // The state machine waits for the audit log, so later entries are not applied.
    pipe.read_until("sender").await;
    pipe.fill();
    let (mut first, mut second) = (nodes.issuer(0), nodes.issuer(0));
    tokio::spawn(async move { first.acquire(acquire("blocks", "other", LONG_MS)).await });
    let raft = nodes.node(0).raft();
    let is_applied = || raft.state().read(|it| it.machine().grants_len()) == Some(2);
    wait_until("the state machine waits", is_applied).await;
    let applied = raft.state().read(|it| it.machine().applied().index);
    tokio::spawn(async move { second.release(release("r", "sender", token)).await });
    let is_committed = || raft.status().committed.map(|id| id.index) > applied;
    wait_until("the release is committed", is_committed).await;

    let mut request = tonic::Request::new(resume(token, "a"));
    request.set_timeout(Duration::from_millis(150));
    let mut tickets = TicketsClient::new(nodes.raw(0));
    tickets.resume(request).await.unwrap_err();
    pipe.read_until("blocks").await;
    let outcome = send(nodes.raw(0), resume(token, "a")).await;
    assert_eq!(outcome.unwrap(), refused(EndedHow::Released));
}

/// Returns a ticket from before access control, and the connections of two callers that may hold its resource.
async fn older_ticket(nodes: &mut Nodes, files: &Files) -> (u64, [Channel; 2]) {
    let token = ticket(nodes, 0).await;
    nodes.stop(0).await;
    let caller = |name| format!("[{name}]\ncertificates = ['{name}.internal']\nhold = ['r']\n");
    files.write("access.toml", &["billing", "ops"].map(caller).concat());
    files.secure(nodes);
    nodes.run(0).await.unwrap();
    nodes.leader().await;
    let connect = |name| channel(files, nodes, 0, Some(name));
    (token, ["client", "ops"].map(connect))
}

async fn withdraw(channel: &Channel, id: &str) -> Withdrawn {
    let request = v1::WithdrawRequest {
        resource: "r".into(),
        holder: "sender".into(),
        request_id: id.to_owned().into(),
        attempt: 1,
        asked_at: None,
    };
    let response = IssuerClient::new(channel.clone()).withdraw(request).await;
    response.unwrap().into_inner().outcome.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_its_caller_withdraws_the_resume_of_a_grant_from_before_access_control() {
    let (mut nodes, files) = (Nodes::start(1).await, files());
    let (token, [billing, ops]) = older_ticket(&mut nodes, &files).await;
    withdraw(&billing, "a").await;
    let late = send(billing.clone(), resume(token, "a")).await.unwrap();
    assert!(matches!(late, Outcome::Left(_)), "{late:?}");

    withdraw(&ops, "b").await;
    let grant = granted(send(billing.clone(), resume(token, "b")).await.unwrap());
    for _ in 0..2 {
        let found = withdraw(&billing, "b").await;
        assert!(
            matches!(&found, Withdrawn::Granted(it) if it.token == grant.token),
            "{found:?}"
        );
    }
    assert!(matches!(withdraw(&billing, "a").await, Withdrawn::Left(_)));

    // An acquire with the same name is another holder, and can still be withdrawn.
    withdraw(&billing, "c").await;
    let request = v1::AcquireRequest {
        request_id: "c".into(),
        attempt: 1,
        ..acquire("r", "sender", LONG_MS)
    };
    let late = IssuerClient::new(billing).acquire(request).await.unwrap();
    let late = late.into_inner().outcome.unwrap();
    assert!(
        matches!(late, v1::acquire_response::Outcome::Left(_)),
        "{late:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resume_of_an_older_grant_and_its_simultaneous_withdrawal_agree() {
    let (mut nodes, files) = (Nodes::start(1).await, files());
    let (mut token, [billing, _]) = older_ticket(&mut nodes, &files).await;
    for round in 0..20 {
        let id = round.to_string();
        let mut tickets = TicketsClient::new(billing.clone());
        let (withdrawn, resumed) =
            tokio::join!(withdraw(&billing, &id), tickets.resume(resume(token, &id)));
        match (withdrawn, resumed.unwrap().into_inner().outcome.unwrap()) {
            (Withdrawn::Left(_), Outcome::Left(_)) => {}
            (Withdrawn::Granted(found), Outcome::Granted(grant)) if found.token == grant.token => {
                token = value(grant.token.as_ref());
            }
            different => panic!("{different:?}"),
        }
    }
}
