//! Runs the public conformance tests against the cluster's own guard register. Each case has a cluster of
//! its own, and each handle has a client that starts at a different node.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::{SystemTime, UNIX_EPOCH},
};

use fencepost::{Client, Options};
use fencepost_conformance::{
    BoxError, Case, GuardSubject, Outcome, Profile, Settings, check_cases,
};
use fencepost_core::guard::EqualTokens;
use fencepost_proto::v1;

use crate::nodes::{Nodes, acquire, expect_granted};

const NODES: usize = 3;

/// A cluster whose nodes stop when it is dropped.
struct TestCluster {
    nodes: Mutex<Option<Nodes>>,
    addresses: Vec<String>,
    next: AtomicUsize,
}

impl TestCluster {
    /// The register admits only tokens of this cluster, which start at the clock, but the conformance tests choose
    /// their own numbers. Raising the floor makes all numbers of the next 23 hours count as issued.
    async fn start() -> Result<Arc<Self>, BoxError> {
        let nodes = Nodes::start(NODES).await;
        let leader = nodes.leader().await;
        // The floor is raised to the clock before the first grant, and then to this number.
        expect_granted(&mut nodes.issuer(leader), acquire("r", "a", 60_000)).await;
        let above = clock_us() + 23 * HOUR_US;
        nodes
            .cluster(leader)
            .raise_floor(v1::RaiseFloorRequest {
                above,
                ..Default::default()
            })
            .await?;
        expect_granted(&mut nodes.issuer(leader), acquire("r", "a", 60_000)).await;
        let address = |n| nodes.node(n).addresses().client.to_string();
        Ok(Arc::new(Self {
            addresses: (0..NODES).map(address).collect(),
            nodes: Mutex::new(Some(nodes)),
            next: AtomicUsize::new(0),
        }))
    }

    fn client(&self) -> Result<Client, BoxError> {
        let first = self.next.fetch_add(1, Ordering::Relaxed);
        let address = &self.addresses[first % NODES];
        Ok(Client::connect([address], Options::default())?)
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        if let Some(mut nodes) = self.nodes.lock().unwrap().take() {
            tokio::spawn(async move {
                for n in 0..NODES {
                    nodes.crash(n).await;
                }
            });
        }
    }
}

const HOUR_US: u64 = 3_600 * 1_000_000;

fn clock_us() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    u64::try_from(now.as_micros()).unwrap()
}

/// These cases cannot run: the register never admits numbers that no issuer reaches. The cluster tests,
/// which kill the processes, show that marks survive a crash.
const NOT_ISSUED: [Case; 3] = [Case::ExactTokens, Case::LargestToken, Case::LongerToken];

async fn conforms(equal: EqualTokens) {
    let _cpu = crate::cpu::reserve().await;
    let profile = Profile::new("the cluster's own register")
        .issued_by("fencepost".parse().unwrap())
        .equal_tokens(equal);
    let open = move |cluster: Arc<TestCluster>| async move {
        Ok(Arc::new(cluster.client()?.guard_register(equal)))
    };
    let subject = GuardSubject::new(profile, TestCluster::start, open);
    let cases: Vec<_> = Case::ALL
        .into_iter()
        .filter(|case| !NOT_ISSUED.contains(case))
        .collect();
    // All clusters of this test start below this number.
    let settings = Settings::default().tokens_above(clock_us() + HOUR_US);
    let settings = settings.rounds(4).resources(40);
    let report = check_cases(&subject, &settings, &cases).await;
    println!("{report}");
    assert!(report.conforms(), "\n{report}");
    let held = report
        .cases
        .iter()
        .filter(|case| case.outcome == Outcome::Held);
    let held: Vec<_> = held.map(|case| case.case).collect();
    for case in [
        Case::StaleToken,
        Case::EqualToken,
        Case::ReorderedDelivery,
        Case::ResourcesApart,
        Case::ForeignIssuer,
        Case::SharedMarks,
        Case::ConcurrentWriters,
    ] {
        assert!(held.contains(&case), "{} did not run:\n{report}", case.id());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_register_conforms() {
    conforms(EqualTokens::MayWriteAgain).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_register_conforms_if_each_token_passes_once() {
    conforms(EqualTokens::Once).await;
}
