//! Watches of the Rust client that the application does not read.

use std::time::Duration;

use fencepost::{Change, Client, Options, Watch, WatchOptions, grant::Ttl};
use fencepost_testing::{proxy::Proxy, waiting::TIMEOUT};
use futures_util::future::join_all;
use tokio::time::timeout;

use crate::nodes::{Nodes, acquire, expect_token};

/// With [`GRANTS`], they get more than the 5 MiB of the usual window of a connection.
const WATCHES: usize = 48;

/// Their events have about 900 bytes each, which is about three times the window of a watch in all.
const GRANTS: usize = 400;

async fn read_tokens(watch: &mut Watch) -> Vec<u64> {
    let mut tokens = Vec::new();
    while tokens.len() < GRANTS {
        let batch = timeout(TIMEOUT, watch.next()).await.unwrap();
        for event in batch.unwrap().unwrap().events {
            if let Change::Granted { token, .. } = event.change {
                tokens.push(token.value().get());
            }
        }
    }
    tokens
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_watches_stop_no_renewal_and_no_other_watch() {
    let nodes = Nodes::start(1).await;
    let proxy = Proxy::start(nodes.node(0).addresses().client);
    let endpoint = proxy.address().to_string();
    let options = Options::default().attempt_timeout(TIMEOUT);
    let client = Client::connect([endpoint], options.timeout(TIMEOUT)).unwrap();
    let ttl = Ttl::try_from(Duration::from_secs(600)).unwrap();
    let held = client.hold(&"job".parse().unwrap()).ttl(ttl).await.unwrap();
    let mut watches = Vec::new();
    for _ in 0..WATCHES {
        let mut watch = client.watch(WatchOptions::prefix("rows/"));
        watch.next().await.unwrap().unwrap();
        watches.push(watch);
    }

    let (padding, holder) = ("\u{1f512}".repeat(150), "\u{1f512}".repeat(80));
    let grant = async |number| {
        let request = acquire(&format!("rows/{number}{padding}"), &holder, 600_000);
        expect_token(&mut nodes.issuer(0), request).await
    };
    let mut tokens = join_all((0..GRANTS).map(grant)).await;
    tokens.sort_unstable();

    assert_eq!(read_tokens(&mut watches[0]).await, tokens);
    // By now, the unread watches have received all that they can.
    let mut later = client.watch(WatchOptions::prefix("rows/").after(watches[1].cursor().unwrap()));
    assert_eq!(read_tokens(&mut later).await, tokens);
    let renewals = [held.grant().renewal()];
    let renewed = client.renew(&renewals).await.unwrap();
    assert!(matches!(
        renewed[0],
        fencepost::RenewOutcome::Renewed { .. }
    ));
    assert!(proxy.connections() >= 2, "the watches share the connection");
    let received = proxy.bytes_returned();
    assert!(received < WATCHES as u64 * (160 << 10), "{received} bytes");
    for watch in &mut watches[1..3] {
        assert_eq!(read_tokens(watch).await, tokens);
    }
}
