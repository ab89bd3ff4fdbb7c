//! The limits of a caller in the access file, and the reports of its usage.

use std::time::Duration;

use fencepost::{CallerUsage, ErrorKind, HoldError};
use fencepost_proto::{
    failure::{Effect, Failure, Reason},
    v1::{self, acquire_response::Outcome, issuer_client::IssuerClient},
};
use fencepost_server::access::AccessRules;
use fencepost_testing::waiting::{TIMEOUT, eventually, wait_until};
use futures_util::{
    StreamExt,
    future::join_all,
    stream::{self, FuturesUnordered},
};
use tonic::{Status, transport::Channel};

use crate::{
    access::{channel, files},
    nodes::{Nodes, acquire, expect_granted, inspect, release, renew, value},
    stalled_output::Pipe,
    tickets,
    tls_files::Files,
};

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;

const OPS: &str = "[ops]\ncertificates = ['ops.internal']\noperate = true\nhold = ['*']\n";

fn access_file(limits: &str) -> String {
    format!("{OPS}[billing]\ncertificates = ['billing.internal']\nhold = ['*']\n{limits}\n")
}

/// A cluster in which `billing` has limits, and `ops` has none.
struct Limited {
    files: Files,
    nodes: Nodes,
}

impl Limited {
    async fn start(count: usize, limits: &str) -> Self {
        let files = files();
        files.write("access.toml", &access_file(limits));
        let nodes = files.start_nodes(count).await;
        Self { files, nodes }
    }

    fn billing(&self, n: usize) -> IssuerClient<Channel> {
        IssuerClient::new(channel(&self.files, &self.nodes, n, Some("client")))
    }

    fn ops(&self, n: usize) -> IssuerClient<Channel> {
        IssuerClient::new(channel(&self.files, &self.nodes, n, Some("ops")))
    }

    async fn usage(&self) -> CallerUsage {
        let client = self.files.client(&self.nodes, "client");
        client.callers().await.unwrap().callers.remove(0)
    }

    async fn wait_for(&self, what: &str, is_reached: impl Fn(&CallerUsage) -> bool) {
        let check = async || is_reached(&self.usage().await).then_some(());
        eventually(what, TIMEOUT, check).await;
    }

    async fn metric(&self, name: &str, caller: &str) -> Option<f64> {
        let name = format!("fencepost_caller_{name}{{caller=\"{caller}\"}}");
        self.files.metric(&self.nodes, 0, &name).await
    }
}

/// One copy of a request whose id is the name of its holder.
fn copy(resource: &str, holder: &str, attempt: u32) -> v1::AcquireRequest {
    v1::AcquireRequest {
        request_id: holder.to_owned().into(),
        attempt,
        ..acquire(resource, holder, HOUR_MS)
    }
}

fn waiting(request: v1::AcquireRequest) -> v1::AcquireRequest {
    let wait_ms = HOUR_MS;
    v1::AcquireRequest { wait_ms, ..request }
}

fn failure(status: &Status) -> Failure {
    Failure::from_status(status).unwrap_or_else(|| panic!("{status:?}"))
}

async fn send(
    issuer: &IssuerClient<Channel>,
    request: v1::AcquireRequest,
) -> Result<Outcome, Failure> {
    match issuer.clone().acquire(request).await {
        Ok(response) => Ok(response.into_inner().outcome.unwrap()),
        Err(status) => Err(failure(&status)),
    }
}

/// Retries as a client does, because a burst can outlast the timeouts of a node on a busy machine. Also returns how
/// many copies it has sent.
async fn send_copies(
    issuer: &IssuerClient<Channel>,
    mut request: v1::AcquireRequest,
) -> (Result<Outcome, Failure>, u32) {
    let check = async || {
        let result = send(issuer, request.clone()).await;
        match result.as_ref().map_err(|failure| failure.reason) {
            Err(Reason::NoLeader | Reason::UnknownOutcome) => {
                request.attempt += 1;
                None
            }
            _ => Some((result, request.attempt)),
        }
    };
    eventually("the cluster decides a request", TIMEOUT, check).await
}

async fn grant(issuer: &IssuerClient<Channel>, request: v1::AcquireRequest) -> u64 {
    let granted = expect_granted(&mut issuer.clone(), request).await;
    value(granted.token.as_ref())
}

/// Renews the grants of the holder `me`, each given as resource, token and TTL.
async fn renew_all(
    issuer: &IssuerClient<Channel>,
    items: &[(&str, u64, u64)],
) -> Result<(), Failure> {
    let items = items
        .iter()
        .map(|&(resource, token, ttl_ms)| v1::RenewItem {
            ttl_ms,
            ..renew(resource, "me", token)
        });
    let items = items.collect();
    let response = issuer.clone().renew(v1::RenewRequest { items }).await;
    let response = response.map_err(|status| failure(&status))?.into_inner();
    for outcome in response.outcomes {
        let is_renewed = matches!(
            outcome.outcome,
            Some(v1::renew_outcome::Outcome::Renewed(_))
        );
        assert!(is_renewed, "{outcome:?}");
    }
    Ok(())
}

async fn ttl_and_renewals(issuer: &IssuerClient<Channel>, resource: &str) -> (u64, u64) {
    let response = issuer.clone().inspect(inspect(resource)).await.unwrap();
    let grant = response.into_inner().grant.unwrap();
    (grant.ttl_ms, grant.renewals)
}

#[test]
fn a_mistake_in_a_limit_names_the_caller_the_key_and_the_form() {
    for (limit, part) in [
        ("max_grants = -1", "[billing]: max_grants must be a whole"),
        ("max_grants = '10'", "without quotes"),
        ("max_waiters = 1e3", "[billing]: max_waiters must be"),
        ("max_ttl = 600", "[billing]: max_ttl must be a duration"),
        ("max_ttl = '600'", "such as \"10m\""),
        ("max_ttl = '25h'", "from 100ms to 24h"),
        ("max_locks = 1", "max_grants"),
        ("[biling]\nmax_grants = 1", "[biling]: it has only limits"),
    ] {
        let error = AccessRules::parse(&access_file(limit)).unwrap_err();
        assert!(error.contains(part), "`{part}` is in: {error}");
    }
    AccessRules::parse(&access_file("max_grants = 10_000\nmax_ttl = '1h 30m'")).unwrap();
    // The removal of a leaked token must take effect.
    AccessRules::parse("[billing]\ntokens = []\nhold = ['*']\nmax_grants = 1").unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_at_all_nodes_stops_at_the_limit_which_also_binds_the_next_leader() {
    let _cpu = crate::cpu::reserve().await;
    let mut cluster = Limited::start(3, "max_grants = 40").await;
    let issuers = [0, 1, 2].map(|n| cluster.billing(n));
    let request = |n: usize| copy(&format!("r{n}"), &format!("h{n}"), 1);
    // Twice the limit at a time. On a starved machine, the retries of more would keep each other from finishing.
    let calls = stream::iter(0..300).map(|n| send_copies(&issuers[n % 3], request(n)));
    let outcomes: Vec<_> = calls.buffered(80).collect().await;
    let refusals: Vec<_> = outcomes
        .iter()
        .filter_map(|(result, copies)| Some((result.as_ref().err()?, *copies)))
        .collect();
    assert_eq!(refusals.len(), 260);
    for (refusal, copies) in refusals {
        let effect = match copies {
            1 => Effect::None,
            _ => Effect::Unknown,
        };
        let kind = (refusal.reason, refusal.effect, refusal.retry_after);
        assert_eq!(kind, (Reason::Limit, effect, None), "{refusal}");
        assert!(refusal.message.contains("`billing` has 40"), "{refusal}");
        assert!(refusal.message.contains("max_grants = 40"), "{refusal}");
    }

    let leader = cluster.nodes.leader().await;
    drop(issuers);
    cluster.nodes.stop(leader).await;
    let follower = cluster.nodes.follower().await;
    let billing = cluster.billing(follower);
    let refusal = send_copies(&billing, request(300)).await.0.unwrap_err();
    assert_eq!(refusal.reason, Reason::Limit, "{refusal}");
    grant(&cluster.ops(follower), request(300)).await;
    let first = outcomes.iter().position(|(it, _)| it.is_ok()).unwrap();
    let token = grant(&billing, request(first)).await;
    let ended = release(&format!("r{first}"), &format!("h{first}"), token);
    billing.clone().release(ended).await.unwrap();
    grant(&billing, request(301)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_that_get_nothing_do_not_use_up_the_limit() {
    let cluster = Limited::start(1, "max_grants = 1").await;
    let billing = cluster.billing(0);
    let contenders = (0..50).map(|n| send(&billing, copy("one", &format!("h{n}"), 1)));
    let outcomes = join_all(contenders).await.into_iter().map(Result::unwrap);
    let held = outcomes.filter(|outcome| matches!(outcome, Outcome::Held(_)));
    assert_eq!(held.count(), 49);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acquire_counts_while_its_commit_outlasts_its_call() {
    let files = files();
    files.write("access.toml", &access_file("max_grants = 2"));
    let mut nodes = files.prepare_nodes(1);
    let pipe = Pipe::new(files.path("audit.log"));
    nodes.set(0, "audit-log", pipe.path.to_str().unwrap());
    nodes.run(0).await.unwrap();
    nodes.leader().await;
    let cluster = Limited { files, nodes };
    let billing = cluster.billing(0);
    grant(&billing, copy("first", "me", 1)).await;
    // The state machine waits for the audit log, so later entries are not applied.
    pipe.read_until("first").await;
    pipe.fill();
    let ops = cluster.ops(0);
    let blocked = tokio::spawn(async move { grant(&ops, copy("blocks", "me", 1)).await });
    let state = cluster.nodes.node(0).raft().state();
    let is_applied = || state.read(|it| it.machine().grants_len()) == Some(2);
    wait_until("the state machine waits", is_applied).await;
    for n in 0..4 {
        let mut request = tonic::Request::new(copy(&format!("r{n}"), "me", 1));
        request.set_timeout(Duration::from_millis(150));
        billing.clone().acquire(request).await.unwrap_err();
    }
    pipe.read_until("blocks").await;
    blocked.await.unwrap();
    grant(&cluster.ops(0), copy("last", "me", 1)).await;
    let grants = cluster.usage().await.counts.grants;
    assert!(grants <= 2, "{grants}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_refusal_of_a_first_copy_claims_that_there_was_no_effect() {
    let cluster = Limited::start(1, "max_grants = 0\nmax_ttl = '1h'").await;
    let billing = cluster.billing(0);
    for (ttl_ms, reason) in [
        (HOUR_MS, Reason::Limit),
        (HOUR_MS + 1, Reason::InvalidField),
    ] {
        for (request, effect) in [
            (copy("r", "me", 1), Effect::None),
            (copy("r", "me", 2), Effect::Unknown),
            // This client does not count its copies.
            (copy("r", "me", 0), Effect::Unknown),
            // Without an id, there is no other copy.
            (acquire("r", "me", 0), Effect::None),
        ] {
            let request = v1::AcquireRequest { ttl_ms, ..request };
            let refusal = send(&billing, request).await.unwrap_err();
            assert_eq!((refusal.reason, refusal.effect), (reason, effect));
        }
    }
    let client = cluster.files.client(&cluster.nodes, "client");
    let refused = client.hold(&"r".parse().unwrap()).await.unwrap_err();
    let HoldError::Failed(error) = &refused else {
        panic!("{refused}");
    };
    assert_eq!(error.kind(), &ErrorKind::Exhausted);
    assert!(error.to_string().contains("max_grants = 0"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn waiters_have_their_own_limit_and_count_as_grants() {
    let cluster = Limited::start(1, "max_grants = 5\nmax_waiters = 3").await;
    let billing = cluster.billing(0);
    let request = |n: usize| waiting(copy("one", &format!("h{n}"), 1));
    let mut calls: FuturesUnordered<_> = (0..30).map(|n| send(&billing, request(n))).collect();
    let ended = tokio::time::timeout(TIMEOUT, calls.by_ref().take(27).collect::<Vec<_>>());
    let ended = ended.await.expect("only three calls wait");
    let refusals: Vec<_> = ended.into_iter().filter_map(Result::err).collect();
    assert_eq!(refusals.len(), 26);
    assert!(
        refusals
            .iter()
            .all(|one| one.message.contains("max_waiters = 3"))
    );
    // It would wait, but the resource is free.
    grant(&billing, waiting(copy("free", "me", 1))).await;
    let refusal = send(&billing, copy("more", "me", 1)).await.unwrap_err();
    assert!(refusal.message.contains("max_grants = 5"), "{refusal}");
    let counts = cluster.usage().await.counts;
    assert_eq!((counts.grants, counts.waiters), (2, 3));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_caller_has_continues_after_its_limits_are_lowered() {
    let cluster = Limited::start(1, "").await;
    let (billing, mut ops) = (cluster.billing(0), cluster.ops(0));
    let a = grant(&billing, copy("a", "me", 1)).await;
    grant(&billing, copy("b", "me", 1)).await;
    let blocker = grant(&ops, copy("queued", "me", 1)).await;
    let wait = |request| {
        let billing = billing.clone();
        tokio::spawn(async move { send(&billing, waiting(request)).await })
    };
    let first = wait(copy("queued", "me", 1));
    cluster
        .wait_for("it waits", |it| it.counts.waiters == 1)
        .await;
    let replaced = wait(copy("queued", "other", 1));
    cluster
        .wait_for("both wait", |it| it.counts.waiters == 2)
        .await;
    let lowered = access_file("max_grants = 0\nmax_waiters = 0\nmax_ttl = '1m'");
    cluster.files.write("access.toml", &lowered);
    cluster
        .wait_for("the limits apply", |it| it.max_ttl.is_some())
        .await;

    assert_eq!(grant(&billing, copy("a", "me", 2)).await, a);
    for ttl_ms in [0, HOUR_MS, HOUR_MS - 1] {
        renew_all(&billing, &[("a", a, ttl_ms)]).await.unwrap();
    }
    renew_all(&billing, &[("a", a, HOUR_MS)]).await.unwrap_err();
    let b = grant(&billing, acquire("b", "me", MINUTE_MS)).await;
    billing
        .clone()
        .release(release("b", "me", b))
        .await
        .unwrap();
    let _replacement = wait(acquire("queued", "other", MINUTE_MS));
    assert!(matches!(replaced.await.unwrap(), Ok(Outcome::Left(_))));

    first.abort();
    let again = wait(copy("queued", "me", 2));
    let state = cluster.nodes.node(0).raft().state();
    eventually("the second copy is applied", TIMEOUT, async || {
        let has_it = state.read(|it| it.machine().all_waiters().any(|one| one.attempt == 2));
        has_it?.then_some(())
    })
    .await;
    ops.release(release("queued", "me", blocker)).await.unwrap();
    let Ok(Outcome::Granted(granted)) = again.await.unwrap() else {
        panic!("the waiter is not granted");
    };
    // The claim extends the short first lease to the TTL of the request.
    let claim = ("queued", value(granted.token.as_ref()), HOUR_MS);
    renew_all(&billing, &[claim]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_ttl_is_refused_and_the_other_items_of_its_call_are_renewed() {
    let cluster = Limited::start(1, "max_ttl = '10m'").await;
    let billing = cluster.billing(0);
    let refusal = send(&billing, copy("a", "me", 1)).await.unwrap_err();
    assert_eq!(
        refusal.message,
        "ttl_ms: the caller `billing` asks for 1h, and its limit in the access file is `max_ttl = \"10m\"`: \
         use a shorter TTL, and renew the lock"
    );
    let a = grant(&billing, acquire("a", "me", 10 * MINUTE_MS)).await;
    let b = grant(&billing, acquire("b", "me", MINUTE_MS)).await;
    let c = grant(&billing, acquire("c", "me", MINUTE_MS)).await;
    let alone = renew_all(&billing, &[("b", b, HOUR_MS)]).await.unwrap_err();
    assert_eq!(
        (alone.reason, alone.effect),
        (Reason::InvalidField, Effect::None)
    );
    let items = [("a", a, 0), ("b", b, HOUR_MS), ("c", c, 10 * MINUTE_MS)];
    let mixed = renew_all(&billing, &items).await.unwrap_err();
    assert_eq!(mixed.field.as_deref(), Some("items[1].ttl_ms"));
    assert_eq!(mixed.effect, Effect::Unknown);
    assert_eq!(ttl_and_renewals(&billing, "a").await, (10 * MINUTE_MS, 1));
    assert_eq!(ttl_and_renewals(&billing, "b").await, (MINUTE_MS, 0));
    assert_eq!(ttl_and_renewals(&billing, "c").await, (10 * MINUTE_MS, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn usage_is_reported_for_the_callers_of_the_current_file() {
    let cluster = Limited::start(1, "max_grants = 2").await;
    let billing = cluster.billing(0);
    for resource in ["a", "b"] {
        grant(&billing, copy(resource, "me", 1)).await;
    }
    send(&billing, copy("c", "me", 1)).await.unwrap_err();
    for resource in ["x", "y", "z"] {
        grant(&cluster.ops(0), copy(resource, "billing/me", 1)).await;
    }
    let seen_by = async |certificate| {
        let client = cluster.files.client(&cluster.nodes, certificate);
        let list = client.callers().await.unwrap();
        let callers = list.callers.iter();
        let callers = callers.map(|one| format!("{} {}", one.name, one.counts.grants));
        let callers = callers.collect::<Vec<_>>().join(", ");
        (callers, list.others.map(|others| others.grants))
    };
    assert_eq!(seen_by("ops").await, ("ops 3, billing 2".into(), Some(0)));
    assert_eq!(seen_by("client").await, ("billing 2".into(), None));
    for (name, caller, expected) in [
        ("grants", "billing", Some(2.0)),
        ("waiters", "billing", Some(0.0)),
        ("max_grants", "billing", Some(2.0)),
        ("max_waiters", "billing", None),
        ("refusals_total", "billing", Some(1.0)),
        ("grants", "ops", Some(3.0)),
        ("max_grants", "ops", None),
    ] {
        assert_eq!(cluster.metric(name, caller).await, expected, "{name}");
    }

    cluster.files.write("access.toml", OPS);
    let is_gone = async || {
        cluster
            .metric("grants", "billing")
            .await
            .is_none()
            .then_some(())
    };
    eventually("the removed caller has no metrics", TIMEOUT, is_gone).await;
    assert_eq!(cluster.metric("refusals_total", "billing").await, None);
    assert_eq!(seen_by("ops").await, ("ops 3".into(), Some(2)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_at_its_limit_resumes_its_ticket_within_its_ttl_and_no_other_caller_does() {
    let cluster = Limited::start(1, "max_grants = 1\nmax_ttl = '1h'").await;
    let token = grant(&cluster.billing(0), acquire("r", "sender", HOUR_MS)).await;
    let resume = async |certificate, ttl_ms| {
        let channel = channel(&cluster.files, &cluster.nodes, 0, Some(certificate));
        let request = v1::ResumeRequest {
            ttl_ms,
            ..tickets::resume(token, "")
        };
        let outcome = tickets::send(channel, request).await;
        outcome.map_err(|status| failure(&status))
    };
    let refusal = resume("ops", HOUR_MS).await.unwrap_err();
    assert_eq!(refusal.reason, Reason::PermissionDenied);
    assert!(refusal.message.contains("same caller"), "{refusal}");
    let refusal = resume("client", HOUR_MS + 1).await.unwrap_err();
    assert!(refusal.message.contains("max_ttl"), "{refusal}");
    let outcome = resume("client", HOUR_MS).await.unwrap();
    assert!(matches!(outcome, v1::resume_response::Outcome::Granted(_)));
    assert_eq!(cluster.usage().await.counts.grants, 1);
}
