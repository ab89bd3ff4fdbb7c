//! Which events a watch reports, in which order, and from which cursor.

use std::{collections::BTreeMap, path::PathBuf};

use fencepost_proto::v1::{self, WatchEventKind as Kind, watch_request::What};
use fencepost_testing::waiting::{TIMEOUT, eventually};
use serde_json::Value;

use super::{
    EventSummary, TTL, Watch, acquire_and_release, release, summaries, watch_after, watch_all,
};
use crate::nodes::{Nodes, acquire, expect_granted, value};

/// Three nodes with audit logs.
async fn nodes_with_audit_logs() -> (Nodes, Vec<PathBuf>) {
    let mut nodes = Nodes::prepare(3);
    let path = |n: usize| nodes.dir.path().join(format!("audit-{n}.jsonl"));
    let paths: Vec<PathBuf> = (0..3).map(path).collect();
    for (n, path) in paths.iter().enumerate() {
        nodes.set(n, "audit-log", &path.display().to_string());
        nodes.run(n).await.unwrap();
    }
    nodes.leader().await;
    (nodes, paths)
}

/// Returns the events of an audit log, without renewals and events that concern no resource.
fn audited_events(path: &PathBuf) -> Vec<EventSummary> {
    let text = std::fs::read_to_string(path).unwrap();
    let mut events = Vec::new();
    // The node may be writing the last line.
    for line in text
        .split_inclusive('\n')
        .filter(|line| line.ends_with('\n'))
    {
        let line: Value = serde_json::from_str(line).unwrap();
        for event in line["events"].as_array().into_iter().flatten() {
            let Some(kind) = kind(event["event"].as_str().unwrap()) else {
                continue;
            };
            let token = event["token"].as_str().unwrap_or("0").parse().unwrap();
            let resource = event["resource"].as_str().unwrap().to_owned();
            events.push((line["index"].as_u64().unwrap(), kind, resource, token));
        }
    }
    events
}

fn kind(name: &str) -> Option<Kind> {
    Some(match name {
        "granted" => Kind::Granted,
        "released" => Kind::Released,
        "expired" => Kind::Expired,
        "revoked" => Kind::Revoked,
        "superseded" => Kind::Superseded,
        _ => return None,
    })
}

/// Causes every kind of event that a grant can have. The expiry may come after this returns.
async fn cause_all_events(nodes: &Nodes) {
    let mut issuer = nodes.issuer(0);
    for n in 0..20 {
        acquire_and_release(&mut issuer, &format!("jobs/{n}")).await;
    }
    expect_granted(&mut issuer, acquire("again", "h", TTL)).await;
    expect_granted(&mut issuer, acquire("again", "h", TTL)).await;
    expect_granted(&mut issuer, acquire("short", "h", 100)).await;
    let taken = expect_granted(&mut issuer, acquire("taken", "h", TTL)).await;
    let revoke = v1::RevokeRequest {
        resource: "taken".to_owned(),
        token: value(taken.token.as_ref()),
        reason: "an operator says so".to_owned(),
    };
    nodes.cluster(0).revoke(revoke).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_reports_the_applied_log_from_every_cursor() {
    let (nodes, audits) = nodes_with_audit_logs().await;
    cause_all_events(&nodes).await;
    let leader = nodes.leader().await;
    let kinds = [
        Kind::Granted,
        Kind::Released,
        Kind::Expired,
        Kind::Revoked,
        Kind::Superseded,
    ];
    let reported = eventually("the audit log has every kind", TIMEOUT, async || {
        let events = audited_events(&audits[leader]);
        let is_logged = |kind: &Kind| events.iter().any(|event| event.1 == *kind);
        kinds.iter().all(is_logged).then_some(events)
    })
    .await;
    let last = reported.last().unwrap().0;
    let (_, now) = Watch::open(nodes.issuer(0), watch_all()).await;
    assert!(now.index >= last);
    for index in 0..=last {
        // Each cursor is used at another node than the one before.
        let n = usize::try_from(index).unwrap() % 3;
        let cursor = v1::Cursor {
            index,
            ..now.clone()
        };
        let (mut watch, start) = Watch::open(nodes.issuer(n), watch_after(cursor.clone())).await;
        assert_eq!(start, cursor);
        let expected: Vec<EventSummary> = reported
            .iter()
            .filter(|event| event.0 > index)
            .cloned()
            .collect();
        assert_eq!(
            watch.read_events(expected.len()).await,
            expected,
            "after {index}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn all_events_of_an_entry_come_in_one_message_with_their_details() {
    let nodes = Nodes::start(3).await;
    let (mut watch, start) = Watch::open(nodes.issuer(2), watch_all()).await;
    let mut issuer = nodes.issuer(0);
    let first = expect_granted(&mut issuer, acquire("r", "h", TTL)).await;
    let second = expect_granted(&mut issuer, acquire("r", "h", 5_000)).await;
    let one = watch.message().await.unwrap();
    let reported = &one.events[0];
    assert_eq!((reported.kind(), one.events.len()), (Kind::Granted, 1));
    assert_eq!(
        (reported.resource.as_str(), reported.holder.as_str()),
        ("r", "h")
    );
    assert_eq!((&reported.token, reported.lease_ms), (&first.token, TTL));
    assert!(reported.at_unix_ms > 1_700_000_000_000 && !reported.after_wait);
    let cursor = one.cursor.unwrap();
    assert_eq!(cursor.index, first.token.unwrap().index);
    assert_eq!(cursor.cluster_id, start.cluster_id);
    assert_eq!(one.header.unwrap().applied_index, cursor.index);
    // The end of the old grant and the new grant are one entry, and so one message.
    let two = watch.message().await.unwrap();
    let kinds: Vec<Kind> = two.events.iter().map(v1::WatchEvent::kind).collect();
    assert_eq!(kinds, [Kind::Superseded, Kind::Granted]);
    assert_eq!(two.events[0].token, first.token);
    assert_eq!(two.events[1].token, second.token);
    let revoke = v1::RevokeRequest {
        resource: "r".to_owned(),
        token: value(second.token.as_ref()),
        reason: "why not".to_owned(),
    };
    nodes.cluster(0).revoke(revoke).await.unwrap();
    let three = watch.message().await.unwrap();
    assert_eq!(three.events[0].kind(), Kind::Revoked);
    assert_eq!(three.events[0].reason, "why not");
}

#[tokio::test(flavor = "multi_thread")]
async fn from_now_on_means_after_everything_acknowledged_before() {
    let nodes = Nodes::start(3).await;
    let mut issuer = nodes.issuer(nodes.leader().await);
    for turn in 0..30 {
        let name = format!("r{turn}");
        let grant = expect_granted(&mut issuer, acquire(&name, "h", TTL)).await;
        let token = value(grant.token.as_ref());
        // Followers may not have applied it yet. The position of the leader counts.
        let (mut watch, start) = Watch::open(nodes.issuer(turn % 3), watch_all()).await;
        assert!(start.index >= grant.token.unwrap().index);
        release(&mut issuer, &name, token).await;
        let next = watch.events().await;
        assert_eq!((next[0].1, next[0].3), (Kind::Released, token), "{next:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_selects_by_name_or_prefix_and_includes_renewals_only_on_request() {
    let nodes = Nodes::start(1).await;
    let issuer = || nodes.issuer(0);
    let request = |what| v1::WatchRequest {
        what: Some(what),
        ..v1::WatchRequest::default()
    };
    let (mut exact, _) = Watch::open(issuer(), request(What::Resource("a/1".to_owned()))).await;
    let (mut prefix, _) = Watch::open(issuer(), request(What::Prefix("a/".to_owned()))).await;
    let with_renewals = v1::WatchRequest {
        renewals: true,
        ..watch_all()
    };
    let (mut all, _) = Watch::open(issuer(), with_renewals).await;
    let mut calls = issuer();
    for name in ["a/10", "b/1", "a/1"] {
        let grant = expect_granted(&mut calls, acquire(name, "h", TTL)).await;
        let item = v1::RenewItem {
            resource: name.to_owned(),
            holder: "h".to_owned(),
            token: value(grant.token.as_ref()),
            ttl_ms: 7_000,
            finished: false,
        };
        let renew = v1::RenewRequest { items: vec![item] };
        calls.renew(renew).await.unwrap();
    }
    let names = |events: &[EventSummary]| -> Vec<(Kind, String)> {
        let name = |(_, kind, name, _): &EventSummary| (*kind, name.clone());
        events.iter().map(name).collect()
    };
    let reported = |kind, name: &str| (kind, name.to_owned());
    assert_eq!(
        names(&exact.read_events(1).await),
        [reported(Kind::Granted, "a/1")]
    );
    assert_eq!(
        names(&prefix.read_events(2).await),
        [
            reported(Kind::Granted, "a/10"),
            reported(Kind::Granted, "a/1")
        ]
    );
    let mut expected = Vec::new();
    for name in ["a/10", "b/1", "a/1"] {
        expected.extend([reported(Kind::Granted, name), reported(Kind::Renewed, name)]);
    }
    assert_eq!(names(&all.read_events(6).await), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn marks_of_progress_are_never_ahead_of_an_event_under_load() {
    let _cpu = crate::cpu::reserve().await;
    let nodes = Nodes::start(3).await;
    let busy = |name: &'static str| {
        let mut issuer = nodes.issuer(0);
        tokio::spawn(async move {
            for n in 0..150 {
                acquire_and_release(&mut issuer, &format!("{name}/{n}")).await;
            }
        })
    };
    let (loud, other) = (busy("loud"), busy("other"));
    let request = |prefix: &str| v1::WatchRequest {
        what: Some(What::Prefix(prefix.to_owned())),
        progress_ms: 100,
        ..v1::WatchRequest::default()
    };
    let (mut all, start) = Watch::open(nodes.issuer(1), request("")).await;
    let (mut last, mut resume_at) = (start.index, start.clone());
    while !(loud.is_finished() && other.is_finished()) {
        let message = match all.message().await {
            Ok(message) => message,
            // On a busy machine, the node may lose contact with its cluster for a moment.
            Err(status) => {
                assert_eq!(status.code(), tonic::Code::Unavailable, "{status}");
                let resumed = v1::WatchRequest {
                    after: Some(resume_at.clone()),
                    ..request("")
                };
                (all, _) = Watch::open(nodes.issuer(0), resumed).await;
                continue;
            }
        };
        resume_at = message.cursor.clone().unwrap();
        let cursor = resume_at.index;
        // The index of an event is above every cursor before it. That of a progress mark is not below.
        let moved = cursor > last || (message.events.is_empty() && cursor == last);
        assert!(moved, "{cursor} after {last}: {message:?}");
        last = cursor;
    }
    // A watch without matching events still reports how far the log has come.
    let end = nodes.node(1).raft().status().applied.unwrap().index;
    let from_start = v1::WatchRequest {
        after: Some(start),
        ..request("nobody")
    };
    let (mut nobody, _) = Watch::open(nodes.issuer(1), from_start).await;
    let arrives = async {
        loop {
            let message = nobody.message().await.unwrap();
            assert!(message.events.is_empty(), "{:?}", summaries(&message));
            if message.cursor.unwrap().index >= end {
                return;
            }
        }
    };
    let arrived = tokio::time::timeout(super::TIMEOUT, arrives).await;
    arrived.expect("marks arrive where the log is");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_largest_entries_fit_into_a_message() {
    let nodes = Nodes::start(1).await;
    let holder = "🦀".repeat(80);
    let mut grants = tokio::task::JoinSet::new();
    for n in 0..400 {
        let name = format!("{n:03}{}", "🦀".repeat(157));
        let (mut issuer, holder) = (nodes.issuer(0), holder.clone());
        grants.spawn(async move {
            let grant = expect_granted(&mut issuer, acquire(&name, &holder, TTL)).await;
            (name, value(grant.token.as_ref()))
        });
    }
    let items: BTreeMap<String, u64> = grants.join_all().await.into_iter().collect();
    let with_renewals = v1::WatchRequest {
        renewals: true,
        ..watch_all()
    };
    let (mut watch, _) = Watch::open(nodes.issuer(0), with_renewals).await;
    let item = |(resource, token): (&String, &u64)| v1::RenewItem {
        resource: resource.clone(),
        holder: holder.clone(),
        token: *token,
        ttl_ms: 0,
        finished: false,
    };
    let items = items.iter().map(item).collect();
    nodes
        .issuer(0)
        .renew(v1::RenewRequest { items })
        .await
        .unwrap();
    let renewed = watch.events().await;
    assert_eq!(renewed.len(), 400);
    assert!(renewed.iter().all(|event| event.1 == Kind::Renewed));
}
