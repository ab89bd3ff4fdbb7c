//! A revocation keeps the lock from the next holder until the revoked one has stopped.

use fencepost_proto::v1::{
    self, EndedHow, WatchEventKind as Kind, acquire_response::Outcome as Acquired,
    begin_revocation_response::Outcome as Begun, cluster_client::ClusterClient,
    issuer_client::IssuerClient, locks_client::LocksClient, release_response::Outcome as Released,
    renew_outcome::Outcome as Renewed, resume_response::Outcome as Resumed,
};
use tonic::{Status, transport::Channel};

use crate::{
    access::{channel, files},
    nodes::{Nodes, acquire, expect_token, inspect, release, renew, value},
    tickets::{resume, send},
    waiters::{LONG_MS, acquire_and_hold, enqueue, wait},
    watch::{Watch, watch_all},
};

pub(crate) async fn begin(channel: Channel, resource: &str, token: u64) -> Result<Begun, Status> {
    let request = v1::BeginRevocationRequest {
        resource: resource.to_owned(),
        token,
        reason: "it hangs".to_owned(),
    };
    let response = ClusterClient::new(channel)
        .begin_revocation(request)
        .await?;
    Ok(response.into_inner().outcome.unwrap())
}

pub(crate) async fn live(channel: Channel, resource: &str) -> Option<v1::Grant> {
    let found = IssuerClient::new(channel).inspect(inspect(resource)).await;
    found.unwrap().into_inner().grant
}

/// The last renewal of a minimum hold.
pub(crate) fn finish(resource: &str, holder: &str, token: u64) -> v1::RenewItem {
    v1::RenewItem {
        finished: true,
        ..renew(resource, holder, token)
    }
}

pub(crate) async fn send_renewals(channel: Channel, items: Vec<v1::RenewItem>) -> Vec<Renewed> {
    let response = IssuerClient::new(channel)
        .renew(v1::RenewRequest { items })
        .await;
    let outcomes = response.unwrap().into_inner().outcomes.into_iter();
    outcomes.map(|it| it.outcome.unwrap()).collect()
}

fn is_revoked(outcome: &Renewed) -> bool {
    matches!(outcome, Renewed::Ended(ended) if ended.how() == EndedHow::Revoked)
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_extends_a_revoked_grant_and_its_release_passes_the_lock_on() {
    let mut nodes = Nodes::start(3).await;
    let (leader, n) = (nodes.leader().await, nodes.follower().await);
    let token = acquire_and_hold(&nodes, n, "sender").await;
    for already in [false, true] {
        let begun = begin(nodes.raw(n), "r", token).await.unwrap();
        let Begun::Pending(pending) = begun else {
            panic!("{begun:?}")
        };
        assert_eq!((&*pending.holder, pending.already), ("sender", already));
        assert!((LONG_MS / 2..=LONG_MS).contains(&pending.remaining_ms));
    }
    nodes.stop(leader).await;
    nodes.leader().await;
    let waiter = enqueue(&nodes, n, wait("next"), 1).await;

    let renewed = send_renewals(nodes.raw(n), vec![renew("r", "sender", token)]).await;
    assert!(is_revoked(&renewed[0]), "{renewed:?}");
    let resumed = send(nodes.raw(n), resume(token, "receiver")).await.unwrap();
    assert!(
        matches!(resumed, Resumed::Refused(it) if it.how() == EndedHow::Revoked),
        "{resumed:?}"
    );
    let take_over = nodes
        .issuer(n)
        .acquire(acquire("r", "sender", LONG_MS))
        .await;
    let take_over = take_over.unwrap().into_inner().outcome;
    assert!(
        matches!(take_over, Some(Acquired::Held(_))),
        "{take_over:?}"
    );
    let grant = live(nodes.raw(n), "r").await.unwrap();
    assert_eq!((value(grant.token.as_ref()), grant.renewals), (token, 0));
    assert_eq!(grant.revocation.unwrap().reason, "it hangs");

    let released = nodes.issuer(n).release(release("r", "sender", token)).await;
    let released = released.unwrap().into_inner().outcome;
    assert!(
        matches!(released, Some(Released::Ended(it)) if it.how() == EndedHow::Revoked),
        "{released:?}"
    );
    waiter.granted().await;
    let repeated = begin(nodes.raw(n), "r", token).await.unwrap();
    assert_eq!(repeated, Begun::Revoked(v1::Revoked { already: true }));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_holder_keeps_its_whole_lease_and_only_a_watch_that_asks_hears_of_it() {
    let nodes = Nodes::start(1).await;
    let (mut plain, _) = Watch::open(nodes.issuer(0), watch_all()).await;
    let asking = v1::WatchRequest {
        pending_revocations: true,
        ..watch_all()
    };
    let (mut asking, _) = Watch::open(nodes.issuer(0), asking).await;
    let sent = std::time::Instant::now();
    let token = expect_token(&mut nodes.issuer(0), acquire("r", "a", 4_000)).await;
    begin(nodes.raw(0), "r", token).await.unwrap();

    let kinds = async |watch: &mut Watch, count| {
        let events = watch.read_events(count).await;
        Vec::from_iter(events.into_iter().map(|(_, kind, ..)| kind))
    };
    assert_eq!(kinds(&mut plain, 2).await, [Kind::Granted, Kind::Revoked]);
    assert!(sent.elapsed().as_millis() >= 4_000);
    assert_eq!(
        kinds(&mut asking, 3).await,
        [Kind::Granted, Kind::RevocationPending, Kind::Revoked]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revocation_ends_a_minimum_hold() {
    let nodes = Nodes::start(1).await;
    let grant = async |name| expect_token(&mut nodes.issuer(0), acquire(name, "a", LONG_MS)).await;
    let (done, revoked, working) = (
        grant("done").await,
        grant("revoked").await,
        grant("working").await,
    );
    begin(nodes.raw(0), "revoked", revoked).await.unwrap();
    let items = vec![
        finish("revoked", "a", revoked),
        renew("working", "a", working),
        finish("unknown", "a", 1),
        finish("done", "a", done),
    ];
    let outcomes = send_renewals(nodes.raw(0), items).await;
    assert!(is_revoked(&outcomes[0]), "{outcomes:?}");
    assert!(
        matches!(
            outcomes[1..],
            [
                Renewed::Renewed(_),
                Renewed::Unknown(_),
                Renewed::Renewed(_)
            ]
        ),
        "{outcomes:?}"
    );

    assert_eq!(live(nodes.raw(0), "revoked").await, None);
    assert!(!live(nodes.raw(0), "working").await.unwrap().finished);
    assert!(live(nodes.raw(0), "done").await.unwrap().finished);
    let begun = begin(nodes.raw(0), "done", done).await.unwrap();
    assert_eq!(begun, Begun::Revoked(v1::Revoked { already: false }));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_grant_and_the_history_name_the_operator_behind_a_follower() {
    let files = files();
    let nodes = files.start_nodes(3).await;
    let n = nodes.follower().await;
    let ops = || channel(&files, &nodes, n, Some("ops"));
    let mut issuer = IssuerClient::new(channel(&files, &nodes, n, Some("client")));
    let first = expect_token(&mut issuer, acquire("orders/1", "a", LONG_MS)).await;
    let now = v1::RevokeRequest {
        resource: "orders/1".to_owned(),
        token: first,
        reason: String::new(),
    };
    ClusterClient::new(ops()).revoke(now).await.unwrap();
    let second = expect_token(&mut issuer, acquire("orders/1", "a", LONG_MS)).await;
    begin(ops(), "orders/1", second).await.unwrap();

    let pending = live(ops(), "orders/1").await.unwrap().revocation.unwrap();
    assert_eq!((&*pending.operator, &*pending.reason), ("ops", "it hangs"));
    let request = v1::HistoryRequest {
        resource: "orders/1".to_owned(),
        ..Default::default()
    };
    let history = LocksClient::new(ops()).history(request).await;
    let grants = history.unwrap().into_inner().grants;
    assert_eq!(grants[0].pending_revocation, Some(pending));
    assert_eq!(grants[1].end.as_ref().unwrap().operator, "ops");
}
