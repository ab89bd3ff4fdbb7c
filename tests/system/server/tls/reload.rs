//! Certificates and CAs that change, expire or do not fit, while nodes and clients run.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use fencepost::{Client, grant::Ttl, resource::ResourceName};
use fencepost_testing::{
    size::short_or_full,
    waiting::{TIMEOUT, eventually, wait_until},
};
use futures_util::StreamExt;
use rcgen::date_time_ymd;
use time::OffsetDateTime;
use tokio::io::AsyncWriteExt;

use super::use_lock;
use crate::{
    nodes::Nodes,
    tls_files::{Authority, CLIENT, Files, NODE, client_addresses, text},
};

/// Waits until every node accepts a new connection of a client with these files, or until none does.
async fn wait_until_accepted(nodes: &Nodes, files: &Files, certificate: &str, accepted: bool) {
    for address in client_addresses(nodes) {
        eventually(
            "the nodes have noticed the new files",
            TIMEOUT,
            async || {
                let client = Client::connect([&address], files.options(certificate)).unwrap();
                (client.status().await.is_ok() == accepted).then_some(())
            },
        )
        .await;
    }
}

/// Clients that acquire and release locks until they are stopped.
struct Load {
    stop: Arc<AtomicBool>,
    cycles: Arc<AtomicU64>,
    tasks: Vec<tokio::task::JoinHandle<()>>,
}

impl Load {
    fn start(nodes: &Nodes, files: &Files) -> Self {
        let (stop, cycles) = (
            Arc::new(AtomicBool::new(false)),
            Arc::new(AtomicU64::new(0)),
        );
        let task = |number| {
            let client = files.client(nodes, "client");
            let (stop, cycles) = (Arc::clone(&stop), Arc::clone(&cycles));
            tokio::spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    use_lock(&client, &format!("load-{number}")).await.unwrap();
                    cycles.fetch_add(1, Ordering::Relaxed);
                }
            })
        };
        let tasks = (0..4).map(task).collect();
        Self {
            stop,
            cycles,
            tasks,
        }
    }

    async fn wait_for_cycles(&self, more: u64) {
        let target = self.cycles.load(Ordering::Relaxed) + more;
        eventually("the clients make progress", TIMEOUT, async || {
            (self.cycles.load(Ordering::Relaxed) >= target).then_some(())
        })
        .await;
    }

    /// Panics if a call has failed.
    async fn stop(self) {
        self.stop.store(true, Ordering::Relaxed);
        for task in self.tasks {
            task.await.unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ca_is_replaced_under_load_without_a_failed_call() {
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let files = Files::new(&old);
    let nodes = files.start_nodes(3).await;
    files.issue(&old, "old-client", &CLIENT);
    files.issue(&new, "new-client", &CLIENT);
    let load = Load::start(&nodes, &files);
    load.wait_for_cycles(20).await;

    files.write("ca.pem", &(old.pem() + &new.pem()));
    wait_until_accepted(&nodes, &files, "new-client", true).await;
    files.issue(&new, "node", &NODE);
    files.issue(&new, "client", &CLIENT);
    let new_only = Files::new(&new);
    wait_until_accepted(&nodes, &new_only, "client", true).await;

    // A connection with the old certificate, which has just begun HTTP/2.
    let address = nodes.node(0).addresses().client.to_string();
    let (certificate, key) = (
        files.path("old-client.pem"),
        files.path("old-client-key.pem"),
    );
    let arguments = [
        "-alpn",
        "h2",
        "-cert",
        text(&certificate),
        "-key",
        text(&key),
    ];
    let mut connection = files.start_s_client(&address, &arguments);
    let stdin = connection.stdin.as_mut().unwrap();
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    stdin.write_all(preface).await.unwrap();
    load.wait_for_cycles(20).await;
    assert!(connection.try_wait().unwrap().is_none(), "it is accepted");

    files.write("ca.pem", &new.pem());
    wait_until_accepted(&nodes, &files, "old-client", false).await;
    let closed = tokio::time::timeout(Duration::from_secs(5), connection.wait()).await;
    assert!(closed.is_ok(), "the node closes the connection");
    load.wait_for_cycles(20).await;
    nodes.leader().await;
    load.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_whose_certificates_have_all_expired_elect_a_leader() {
    let authority = Authority::new("ca");
    let files = Files::new(&authority);
    files.issue_until(&authority, "node", &NODE, 2021);
    let mut nodes = files.start_nodes(3).await;
    let leader = nodes.leader().await;
    nodes.crash(leader).await;
    nodes.leader().await;
    nodes.run(leader).await.unwrap();
    nodes.leader().await;
    // Clients come back with the new certificate, without a restart.
    files.issue(&authority, "node", &NODE);
    wait_until_accepted(&nodes, &files, "client", true).await;
    use_lock(&files.client(&nodes, "client"), "a")
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "has a deadline; `.ci/run timed` runs it alone"]
async fn an_idle_cluster_grants_at_once_after_its_certificates_were_replaced() {
    let authority = Authority::new("ca");
    let files = Files::new(&authority);
    let nodes = files.start_nodes(3).await;
    let client = files.client(&nodes, "client");
    for year in [2090, 2091, 2092] {
        use_lock(&client, "a").await.unwrap();
        files.issue_until(&authority, "node", &NODE, year);
        let expiry = date_time_ymd(year, 1, 1).unix_timestamp();
        for n in 0..3 {
            eventually("the node uses its new certificate", TIMEOUT, async || {
                let name = "fencepost_tls_expires_at";
                let value = files.metric(&nodes, n, name).await?;

                (format!("{value:.0}") == expiry.to_string()).then_some(())
            })
            .await;
        }
        let started = Instant::now();
        use_lock(&client, "a").await.unwrap();
        // Without a lost request it takes milliseconds.
        assert!(
            started.elapsed() < Duration::from_secs(2),
            "{:?}",
            started.elapsed()
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_metrics_follow_the_ca_in_use() {
    let (ours, old) = (Authority::new("ca"), Authority::new("old"));
    let files = Files::new(&ours);
    files.write("ca.pem", &ours.until(2021));
    let nodes = files.start_nodes(1).await;
    // The node's own certificate expires in 2100.
    for (cas, years) in [
        (ours.until(2021), [2021, 2021]),
        (ours.until(2090) + &old.until(2021), [2090, 2090]),
        (ours.until(2090) + &ours.until(2200), [2100, 2200]),
        (ours.until(2022), [2022, 2022]),
    ] {
        files.write("ca.pem", &cas);
        let names = ["fencepost_tls_expires_at", "fencepost_tls_ca_expires_at"];
        for (name, year) in names.into_iter().zip(years) {
            let expected = date_time_ymd(year, 1, 1).unix_timestamp().to_string();
            eventually(&format!("{name} is in {year}"), TIMEOUT, async || {
                let value = files.metric(&nodes, 0, name).await?;
                (format!("{value:.0}") == expected).then_some(())
            })
            .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_start_although_their_clocks_are_behind_their_certificates() {
    let authority = Authority::new("ca");
    let files = Files::new(&authority);
    let later = date_time_ymd(2090, 1, 1)..date_time_ymd(2100, 1, 1);
    files.issue_for(&authority, "node", &NODE, later);
    let mut nodes = files.prepare_nodes(3);
    nodes.run_all().await;
    // This one is loaded as soon as it is valid.
    let now = OffsetDateTime::now_utc();
    let soon = now + Duration::from_secs(2)..date_time_ymd(2100, 1, 1);
    files.issue_for(&authority, "node", &NODE, soon);
    wait_until_accepted(&nodes, &files, "client", true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_ends_when_the_certificate_of_its_client_expires() {
    let authority = Authority::new("ca");
    let files = Files::new(&authority);
    let nodes = files.start_nodes(1).await;
    let now = OffsetDateTime::now_utc();
    let validity = date_time_ymd(2020, 1, 1)..now + Duration::from_secs(5);
    files.issue_for(&authority, "client", &CLIENT, validity);
    let client = files.client(&nodes, "client");
    client.status().await.unwrap();
    let error = eventually("the connection ends", TIMEOUT, async || {
        client.status().await.err()
    })
    .await;
    assert!(error.to_string().contains("has expired"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn files_that_do_not_fit_together_are_not_used() {
    let authority = Authority::new("ca");
    let files = Files::new(&authority);
    let nodes = files.start_nodes(1).await;
    let expiry = files.metric(&nodes, 0, "fencepost_tls_expires_at").await;
    assert_eq!(expiry, Some(4_102_444_800.0), "the first day of 2100");
    let key = std::fs::read_to_string(files.path("node-key.pem")).unwrap();
    for (wrong_key, failed) in [(true, 1.0), (false, 0.0)] {
        let client_key = std::fs::read_to_string(files.path("client-key.pem")).unwrap();
        files.write("node-key.pem", if wrong_key { &client_key } else { &key });
        eventually(
            "the metric shows whether the files fit",
            TIMEOUT,
            async || {
                let value = files.metric(&nodes, 0, "fencepost_tls_reload_failed").await;
                (value == Some(failed)).then_some(())
            },
        )
        .await;
        use_lock(&files.client(&nodes, "client"), "a")
            .await
            .unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_huge_file_or_a_pipe_is_not_used_and_does_not_stop_reloads() {
    let files = Files::new(&Authority::new("ca"));
    let nodes = files.start_nodes(1).await;
    let key = std::fs::read_to_string(files.path("node-key.pem")).unwrap();
    files.write("huge", &(key.clone() + &" ".repeat(4 << 20)));
    rustix::fs::mkfifoat(rustix::fs::CWD, files.path("pipe"), rustix::fs::Mode::RWXU).unwrap();
    for (name, failed) in [("huge", 1.0), ("good", 0.0), ("pipe", 1.0), ("good", 0.0)] {
        files.write("good", &key);
        std::fs::rename(files.path(name), files.path("node-key.pem")).unwrap();
        eventually(
            "the metric shows whether the key is usable",
            TIMEOUT,
            async || {
                let value = files.metric(&nodes, 0, "fencepost_tls_reload_failed").await;
                (value == Some(failed)).then_some(())
            },
        )
        .await;
        use_lock(&files.client(&nodes, "client"), "a")
            .await
            .unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "has a deadline; `.ci/run timed` runs it alone"]
async fn no_lease_is_lost_when_all_holders_reconnect_after_a_failover() {
    let files = Files::new(&Authority::new("ca"));
    let mut nodes = files.start_nodes(3).await;
    let ttl = Ttl::try_from(Duration::from_secs(10)).unwrap();
    let acquire = async |number: usize| {
        // They need not look for new certificates often.
        let options = files
            .options("client")
            .tls_check_interval(Duration::from_secs(60));
        let client = Client::connect(client_addresses(&nodes), options).unwrap();
        let resource: ResourceName = format!("lease-{number}").parse().unwrap();
        client.hold(&resource).ttl(ttl).await.unwrap()
    };
    // Each holder has its own connections.
    let locks: Vec<_> = futures_util::stream::iter(0..short_or_full(50, 200))
        .map(acquire)
        .buffer_unordered(8)
        .collect()
        .await;
    let leader = nodes.leader().await;
    nodes.crash(leader).await;
    nodes.leader().await;
    let deadlines: Vec<_> = locks.iter().map(|lock| lock.safe_until()).collect();
    for (lock, before) in locks.iter().zip(deadlines) {
        wait_until("the new leader renews the lease", || {
            lock.check().unwrap();
            lock.safe_until() > before
        })
        .await;
    }
}
