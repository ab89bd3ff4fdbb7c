//! Access control: who may call what, and what happens when the access file changes.

use std::{collections::BTreeMap, fs, time::Duration};

use fencepost::{Client, HoldError, Options, WatchOptions, resource::ResourceName};
use fencepost_proto::v1::{
    self, callers_client::CallersClient, cluster_client::ClusterClient, guard_client::GuardClient,
    issuer_client::IssuerClient, locks_client::LocksClient, membership_client::MembershipClient,
    pipeline_request::Operation, pipeline_response::Answer, tickets_client::TicketsClient,
};
use fencepost_testing::waiting::{TIMEOUT, eventually, wait_until};
use fencepost_tls::{ClientTls, TlsFiles};
use sha2::{Digest as _, Sha256};
use tonic::{Code, Status, transport::Channel};

use crate::{
    nodes::{Nodes, acquire, expect_granted, inspect, release, renew, value},
    stalled_output::Pipe,
    tls_files::{Authority, Files, client_addresses},
};

const CALLERS: &str = r#"
[billing]
certificates = ["billing.internal"]
hold = ["orders/"]
admit = ["orders/"]

[ops]
certificates = ["ops.internal"]
operate = true
"#;

/// Certificates for both callers, and one that the access file does not contain.
pub(crate) fn files() -> Files {
    let authority = Authority::new("ca");
    let files = Files::new(&authority);
    files.issue(&authority, "ops", &["ops.internal"]);
    files.issue(&authority, "stranger", &["stranger.internal"]);
    files.write("access.toml", CALLERS);
    files
}

pub(crate) fn channel(
    files: &Files,
    nodes: &Nodes,
    n: usize,
    certificate: Option<&str>,
) -> Channel {
    let mut tls = TlsFiles::new(files.path("ca.pem"));
    if let Some(name) = certificate {
        let key = files.path(&format!("{name}-key.pem"));
        tls = tls.certificate(files.path(&format!("{name}.pem")), key);
    }
    let address = nodes.node(n).addresses().client;
    let endpoint = Channel::from_shared(format!("http://{address}")).unwrap();
    let tls = ClientTls::open(tls).unwrap();
    tls.connect_lazy(endpoint, Duration::from_secs(5))
}

/// Whether each method was refused because of the caller.
type Refusals = BTreeMap<&'static str, bool>;

fn record(refusals: &mut Refusals, method: &'static str, failure: Option<Status>) {
    let is_refused = failure.is_some_and(|status| {
        matches!(
            status.code(),
            Code::Unauthenticated | Code::PermissionDenied
        )
    });
    let earlier = refusals.insert(method, is_refused);
    assert_ne!(
        earlier,
        Some(!is_refused),
        "all forms of {method} need one permission"
    );
}

/// Calls a method with the given fields. Most requests are not valid otherwise, so that they change nothing if they are
/// allowed.
macro_rules! call {
    ($refusals:ident, $client:ident.$call:ident($name:literal, $request:ident { $($fields:tt)* })) => {
        let request = v1::$request { $($fields)* };
        record($refusals, $name, $client.$call(request).await.err());
    };
}

/// Calls every method for `resource`.
async fn refused_methods(channel: &Channel, resource: &str) -> Refusals {
    let mut refusals = Refusals::new();
    call_issuer(&mut refusals, IssuerClient::new(channel.clone()), resource).await;
    call_cluster(&mut refusals, ClusterClient::new(channel.clone()), resource).await;
    call_guard(&mut refusals, GuardClient::new(channel.clone()), resource).await;
    call_membership(&mut refusals, MembershipClient::new(channel.clone())).await;
    call_locks(&mut refusals, LocksClient::new(channel.clone()), resource).await;
    let mut callers = CallersClient::new(channel.clone());
    let listed = callers.list_callers(v1::ListCallersRequest {}).await;
    record(&mut refusals, "ListCallers", listed.err());
    let request = v1::ResumeRequest {
        resource: resource.to_owned(),
        ..Default::default()
    };
    let resumed = TicketsClient::new(channel.clone()).resume(request).await;
    record(&mut refusals, "Resume", resumed.err());
    refusals
}

async fn call_locks(all: &mut Refusals, mut locks: LocksClient<Channel>, name: &str) {
    let name = || name.to_owned();
    call!(
        all,
        locks.describe(
            "Describe",
            DescribeRequest {
                resource: name(),
                ..Default::default()
            }
        )
    );
    call!(
        all,
        locks.list_locks(
            "ListLocks",
            ListLocksRequest {
                prefix: name(),
                ..Default::default()
            }
        )
    );
    call!(
        all,
        locks.list_contended(
            "ListContended",
            ListContendedRequest {
                prefix: name(),
                ..Default::default()
            }
        )
    );
    call!(
        all,
        locks.history(
            "History",
            HistoryRequest {
                resource: name(),
                ..Default::default()
            }
        )
    );
}

async fn call_membership(all: &mut Refusals, mut membership: MembershipClient<Channel>) {
    call!(
        all,
        membership.form_cluster("FormCluster", FormClusterRequest {})
    );
    call!(
        all,
        membership.update_node(
            "UpdateNode",
            UpdateNodeRequest {
                ..Default::default()
            }
        )
    );
    call!(
        all,
        membership.update_node(
            "UpdateNode",
            UpdateNodeRequest {
                old_process_gone: true,
                ..Default::default()
            }
        )
    );
    call!(
        all,
        membership.replace_node("ReplaceNode", ReplaceNodeRequest { node_id: 99 })
    );
}

async fn call_issuer(all: &mut Refusals, mut issuer: IssuerClient<Channel>, resource: &str) {
    let resource = || resource.to_owned();
    let items = vec![renew(&resource(), "a", 1)];
    let what = Some(v1::watch_request::What::Prefix(resource()));
    call!(
        all,
        issuer.acquire(
            "Acquire",
            AcquireRequest {
                resource: resource(),
                ..Default::default()
            }
        )
    );
    call!(
        all,
        issuer.withdraw(
            "Withdraw",
            WithdrawRequest {
                resource: resource(),
                ..Default::default()
            }
        )
    );
    call!(all, issuer.renew("Renew", RenewRequest { items }));
    call!(
        all,
        issuer.release(
            "Release",
            ReleaseRequest {
                resource: resource(),
                ..Default::default()
            }
        )
    );
    call!(
        all,
        issuer.inspect(
            "Inspect",
            InspectRequest {
                resource: resource(),
                ..Default::default()
            }
        )
    );
    call!(
        all,
        issuer.list(
            "List",
            ListRequest {
                prefix: resource(),
                ..Default::default()
            }
        )
    );
    call!(
        all,
        issuer.watch(
            "Watch",
            WatchRequest {
                what,
                ..Default::default()
            }
        )
    );
    let refusal = pipeline_refusal(&mut issuer, inspect(&resource())).await;
    record(all, "Pipeline", refusal);
}

async fn call_cluster(all: &mut Refusals, mut cluster: ClusterClient<Channel>, resource: &str) {
    let resource = resource.to_owned();
    call!(all, cluster.status("Status", StatusRequest {}));
    call!(all, cluster.who_am_i("WhoAmI", WhoAmIRequest {}));
    call!(all, cluster.finalize("Finalize", FinalizeRequest {}));
    let begin = v1::BeginRevocationRequest {
        resource: resource.clone(),
        ..Default::default()
    };
    record(
        all,
        "BeginRevocation",
        cluster.begin_revocation(begin).await.err(),
    );
    call!(
        all,
        cluster.revoke(
            "Revoke",
            RevokeRequest {
                resource,
                ..Default::default()
            }
        )
    );
    call!(
        all,
        cluster.raise_floor(
            "RaiseFloor",
            RaiseFloorRequest {
                above: u64::MAX,
                ..Default::default()
            }
        )
    );
    call!(
        all,
        cluster.add_node(
            "AddNode",
            AddNodeRequest {
                ..Default::default()
            }
        )
    );
    call!(
        all,
        cluster.promote("Promote", PromoteRequest { node_id: 99 })
    );
    call!(
        all,
        cluster.remove_node("RemoveNode", RemoveNodeRequest { node_id: 99 })
    );
    call!(
        all,
        cluster.transfer_leader("TransferLeader", TransferLeaderRequest { node_id: 99 })
    );
}

async fn call_guard(all: &mut Refusals, mut guard: GuardClient<Channel>, resource: &str) {
    let resource = || resource.to_owned();
    call!(
        all,
        guard.admit(
            "Admit",
            AdmitRequest {
                resource: resource(),
                ..Default::default()
            }
        )
    );
    call!(
        all,
        guard.high_water(
            "HighWater",
            HighWaterRequest {
                resource: resource()
            }
        )
    );
    call!(
        all,
        guard.report(
            "Report",
            ReportRequest {
                resource: resource(),
                ..Default::default()
            }
        )
    );
}

/// Sends one operation on a pipeline, and returns its failure.
async fn pipeline_refusal(
    issuer: &mut IssuerClient<Channel>,
    request: v1::InspectRequest,
) -> Option<Status> {
    let request = v1::PipelineRequest {
        id: 1,
        timeout_ms: 0,
        operation: Some(Operation::Inspect(request)),
    };
    let responses = match issuer.pipeline(tokio_stream::once(request)).await {
        Ok(responses) => responses,
        Err(refusal) => return Some(refusal),
    };
    match responses.into_inner().message().await.unwrap()?.answer? {
        Answer::Failure(failure) => Some(Status::new(failure.code.into(), failure.message)),
        _ => None,
    }
}

fn allowed(refused: BTreeMap<&'static str, bool>) -> Vec<&'static str> {
    let allowed = refused.into_iter().filter(|(_, is_refused)| !is_refused);
    allowed.map(|(method, _)| method).collect()
}

/// Adds the methods that a caller with the right to read may call, and sorts the names.
fn with_reads(methods: &[&'static str]) -> Vec<&'static str> {
    let reads = [
        "Describe",
        "History",
        "Inspect",
        "List",
        "ListCallers",
        "ListContended",
        "ListLocks",
        "Pipeline",
        "Status",
        "Watch",
        "WhoAmI",
    ];
    let mut all = [methods, &reads].concat();
    all.sort_unstable();
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn each_method_needs_its_permission() {
    let files = files();
    let nodes = files.start_nodes(3).await;
    let follower = nodes.follower().await;
    for n in [nodes.leader().await, follower] {
        let methods = async |certificate, resource| {
            let channel = channel(&files, &nodes, n, certificate);
            allowed(refused_methods(&channel, resource).await)
        };
        assert!(methods(None, "orders/42").await.is_empty());
        assert!(methods(Some("stranger"), "orders/42").await.is_empty());
        let mine = methods(Some("client"), "orders/42").await;
        let holding = [
            "Acquire",
            "Admit",
            "HighWater",
            "Release",
            "Renew",
            "Report",
            "Resume",
            "Withdraw",
        ];
        assert_eq!(mine, with_reads(&holding));
        // `orders/` is no prefix of these.
        for other in ["orders-secret", "orders", "payments/1"] {
            assert_eq!(
                methods(Some("client"), other).await,
                ["ListCallers", "Status", "WhoAmI"]
            );
        }
        let operators = methods(Some("ops"), "orders/42").await;
        let operating = [
            "AddNode",
            "BeginRevocation",
            "Finalize",
            "FormCluster",
            "Promote",
            "RaiseFloor",
            "RemoveNode",
            "ReplaceNode",
            "Revoke",
            "TransferLeader",
            "UpdateNode",
        ];
        assert_eq!(operators, with_reads(&operating));
    }
    let protocol = ["issuer", "cluster", "guard", "locks"]
        .map(|name| fs::read_to_string(format!("proto/fencepost/v1/{name}.proto")).unwrap());
    let methods = protocol.iter().flat_map(|file| file.lines());
    let methods = methods.filter(|line| line.starts_with("  rpc ")).count();
    let channel = channel(&files, &nodes, 0, None);
    assert_eq!(refused_methods(&channel, "r").await.len(), methods);
}

#[tokio::test(flavor = "multi_thread")]
async fn callers_cannot_use_the_leases_of_others_and_replicas_exclude_each_other() {
    let files = files();
    let authority_of_another = CALLERS.replace("operate = true", "hold = [\"orders/\"]");
    files.write("access.toml", &authority_of_another);
    let nodes = files.start_nodes(1).await;
    let resource: ResourceName = "orders/42".parse().unwrap();
    let (one, two) = (
        files.client(&nodes, "client"),
        files.client(&nodes, "client"),
    );
    let lock = one.hold(&resource).await.unwrap();
    let refused = two.hold(&resource).await.unwrap_err();
    let HoldError::HeldByOther { by, .. } = &refused else {
        panic!("{refused}");
    };
    let holder = by.holder.as_ref().unwrap().to_string();
    assert!(holder.starts_with("billing/"), "{holder}");
    // Another caller that knows everything about the lease.
    let mut thief = IssuerClient::new(channel(&files, &nodes, 0, Some("ops")));
    let mut steal = async || {
        let theft = release("orders/42", &holder, lock.token().value().get());
        let outcome = thief.release(theft).await.unwrap().into_inner().outcome;
        assert!(
            matches!(outcome, Some(v1::release_response::Outcome::Unknown(_))),
            "{outcome:?}"
        );
    };
    steal().await;
    files.write(
        "access.toml",
        "[ops]\ncertificates = [\"ops.internal\"]\nhold = [\"*\"]",
    );
    eventually("the holder is no longer a caller", TIMEOUT, async || {
        one.who_am_i().await.err()
    })
    .await;
    steal().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_caller_loses_its_watches_and_waits() {
    let files = files();
    let nodes = files.start_nodes(1).await;
    let client = files.client(&nodes, "client");
    let resource: ResourceName = "orders/42".parse().unwrap();
    let _lock = client.hold(&resource).await.unwrap();
    let mut watch = client.watch(WatchOptions::prefix("orders/"));
    let waiting = client.hold(&resource).wait(Duration::from_secs(3_600));
    let waiting = tokio::spawn(async move { waiting.await });
    eventually("the second request waits", TIMEOUT, async || {
        (client.status().await.ok()?.waiters == 1).then_some(())
    })
    .await;
    files.write(
        "access.toml",
        "[ops]\ncertificates = [\"ops.internal\"]\noperate = true",
    );
    let watched = async {
        loop {
            match watch.next().await.expect("an error is the last message") {
                Ok(_) => {}
                Err(error) if error.may_retry() => {}
                Err(error) => return error,
            }
        }
    };
    let limit = Duration::from_secs(15);
    let ended = tokio::time::timeout(limit, watched).await.unwrap();
    assert!(ended.to_string().contains("access denied"), "{ended}");
    let waited = tokio::time::timeout(limit, waiting).await.unwrap().unwrap();
    let Err(HoldError::Failed(error)) = waited else {
        panic!("{waited:?}");
    };
    assert!(error.to_string().contains("access denied"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_access_token_identifies_a_caller_once_the_file_has_it() {
    let files = files();
    let nodes = files.start_nodes(1).await;
    files.write("token", "fencepost_0123\n");
    let options = Options::default()
        .ca(files.path("ca.pem"))
        .access_token(files.path("token"));
    let client = Client::connect(client_addresses(&nodes), options).unwrap();
    let refused = client.who_am_i().await.unwrap_err();
    assert!(refused.to_string().contains("access token"), "{refused}");
    let hash = hex::encode(Sha256::digest(b"fencepost_0123"));
    let nightly = format!("{CALLERS}\n[nightly]\ntokens = [\"sha256:{hash}\"]\nhold = [\"*\"]");
    // A mistake leaves the old rules in place.
    files.write("access.toml", "[nightly]\nholds = []");
    tokio::time::sleep(Duration::from_secs(3)).await;
    let by_certificate = files.client(&nodes, "client").who_am_i().await.unwrap();
    assert_eq!(by_certificate.unwrap().name, "billing");
    files.write("access.toml", &nightly);
    let identity = eventually("the new rules apply", TIMEOUT, async || {
        client.who_am_i().await.ok()
    });
    assert_eq!(identity.await.unwrap().name, "nightly");
    let resource: ResourceName = "batch/1".parse().unwrap();
    client
        .hold(&resource)
        .await
        .unwrap()
        .release()
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_from_before_access_control_can_be_renewed_and_released() {
    let mut nodes = Nodes::start(1).await;
    let request = acquire("orders/42", "me", 60_000);
    let granted = expect_granted(&mut nodes.issuer(0), request).await;
    let token = value(granted.token.as_ref());
    nodes.stop(0).await;
    let files = files();
    files.secure(&mut nodes);
    nodes.run(0).await.unwrap();
    nodes.leader().await;
    let mut issuer = IssuerClient::new(channel(&files, &nodes, 0, Some("client")));
    let items = vec![renew("orders/42", "me", token)];
    let renewed = issuer.renew(v1::RenewRequest { items }).await.unwrap();
    let renewed = renewed.into_inner().outcomes.remove(0).outcome;
    assert!(
        matches!(renewed, Some(v1::renew_outcome::Outcome::Renewed(_))),
        "{renewed:?}"
    );
    let request = release("orders/42", "me", token);
    let released = issuer.release(request).await.unwrap().into_inner().outcome;
    assert!(
        matches!(released, Some(v1::release_response::Outcome::Released(_))),
        "{released:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn refusals_and_the_calls_of_operators_are_in_the_audit_log() {
    let files = files();
    let mut nodes = files.prepare_nodes(1);
    let log = files.path("audit.log");
    nodes.set(0, "audit-log", log.to_str().unwrap());
    nodes.run(0).await.unwrap();
    nodes.leader().await;
    let mut billing = ClusterClient::new(channel(&files, &nodes, 0, Some("client")));
    let request = || v1::RaiseFloorRequest {
        above: 1,
        ..Default::default()
    };
    let refused = billing.raise_floor(request()).await.unwrap_err();
    assert!(
        refused
            .message()
            .contains("`billing` may not operate the cluster"),
        "{refused}"
    );
    let mut ops = ClusterClient::new(channel(&files, &nodes, 0, Some("ops")));
    ops.raise_floor(request()).await.unwrap();
    // A call waits only briefly for its line.
    wait_until("the call of the operator is logged", || {
        let text = fs::read_to_string(&log).unwrap();
        text.contains("operator_call") && text.ends_with('\n')
    })
    .await;
    let before = fs::metadata(&log).unwrap().len();
    let mut stranger = IssuerClient::new(channel(&files, &nodes, 0, None));
    let invalid = stranger.inspect(inspect(&"x".repeat(10_000))).await;
    assert_eq!(invalid.unwrap_err().code(), Code::InvalidArgument);
    assert!(fs::metadata(&log).unwrap().len() < before + 10_000);
    let lines = fs::read_to_string(log).unwrap();
    let lines = lines
        .lines()
        .map(|line| serde_json::from_str(line).unwrap());
    let calls: Vec<serde_json::Value> = lines
        .filter(|line: &serde_json::Value| line["method"] == "RaiseFloor")
        .collect();
    let seen = calls
        .iter()
        .map(|call| (&call["kind"], &call["caller"], &call["client"]));
    let seen = seen.map(|(kind, caller, client)| format!("{kind} {caller} {client}"));
    assert_eq!(
        seen.collect::<Vec<_>>(),
        [
            r#""refused_call" "billing" "127.0.0.1""#,
            r#""operator_call" "ops" "127.0.0.1""#
        ]
    );
    assert_eq!(calls[0]["why"], refused.message());
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_get_responses_during_a_stalled_audit_write_until_the_queue_is_full() {
    let files = files();
    let mut nodes = files.prepare_nodes(1);
    let pipe = Pipe::new(files.path("audit.log"));
    nodes.set(0, "audit-log", pipe.path.to_str().unwrap());
    nodes.run(0).await.unwrap();
    nodes.leader().await;
    pipe.fill();
    let mut ops = ClusterClient::new(channel(&files, &nodes, 0, Some("ops")));
    // The node records the call before it finds that the request is invalid. Escapes make its line long.
    let request = v1::RevokeRequest {
        resource: "\u{1}".repeat(160),
        ..Default::default()
    };
    let mut recorded = 0;
    let refusal = loop {
        let call = tokio::time::timeout(Duration::from_secs(30), ops.revoke(request.clone()));
        match call.await.unwrap().unwrap_err() {
            status if status.code() == Code::InvalidArgument => recorded += 1,
            status => break status,
        }
        assert!(recorded < 5_000, "the queue has no limit");
    };
    assert!(refusal.message().contains("--audit-log"), "{refusal}");
    let mut log = String::new();
    while log.matches("operator_call").count() < recorded {
        log.push_str(&pipe.read_until("\n").await);
    }
    let again = ops.revoke(request).await.unwrap_err();
    assert_eq!(again.code(), Code::InvalidArgument);
}
