//! Closing a client. The conformance suite has each kind of hold, against real nodes.

use std::time::Duration;

use fencepost::resource::ResourceName;
use fencepost::testing::MemoryCluster;
use fencepost::{Client, ErrorKind, EventKind, HoldError, LossReason, Options, RunError};
use tokio::sync::{mpsc, oneshot};

use crate::LONG_TIMEOUT;

fn name(text: &str) -> ResourceName {
    text.parse().unwrap()
}

/// Returns a client with these options, and another one that observes it.
fn clients(options: Options) -> (Client, Client) {
    let cluster = MemoryCluster::isolated();
    let observer = cluster.client(Options::default().timeout(LONG_TIMEOUT));
    (cluster.client(options).unwrap(), observer.unwrap())
}

async fn is_held(observer: &Client, resource: &str) -> bool {
    let state = observer.inspect(&name(resource)).await.unwrap();
    state.grant.is_some()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_lock_stays_whenever_a_busy_client_is_closed() {
    for round in 0..20 {
        let (client, observer) = clients(Options::default().timeout(LONG_TIMEOUT));
        let workers = (0..8).map(|number| {
            let hold = client.hold(&name(&format!("r{}", number % 3)));
            let hold = hold.wait(LONG_TIMEOUT);
            tokio::spawn(async move {
                loop {
                    match hold.clone().await {
                        Ok(lock) => drop(lock),
                        Err(HoldError::Failed(error)) => return error,
                        Err(error) => panic!("{error}"),
                    }
                }
            })
        });
        let workers: Vec<_> = workers.collect();
        tokio::time::sleep(Duration::from_millis(round)).await;
        client.close().await;
        assert_eq!(observer.list("", 10, None).await.unwrap().grants.len(), 0);
        for worker in workers {
            let error = worker.await.unwrap();
            assert_eq!(*error.kind(), ErrorKind::Closed);
            assert!(!error.is_temporary());
        }
    }
}

#[tokio::test]
async fn a_closure_is_dropped_and_the_listener_hears_of_one_loss() {
    let (sender, mut events) = mpsc::unbounded_channel();
    let options = Options::default().listener(move |event| drop(sender.send(event)));
    let (client, observer) = clients(options.timeout(LONG_TIMEOUT));
    let (started, has_started) = oneshot::channel();
    let job = tokio::spawn(client.hold(&name("a")).run(async |_| {
        started.send(()).unwrap();
        std::future::pending::<Result<(), ()>>().await
    }));
    has_started.await.unwrap();
    client.close().await;
    assert!(!is_held(&observer, "a").await);
    let Err(RunError::Lost(lost)) = job.await.unwrap() else {
        panic!("the work has ended without a loss");
    };
    assert!(!lost.is_temporary());
    let refusal = client.inspect(&name("a")).await.unwrap_err();
    assert_eq!(*refusal.kind(), ErrorKind::Closed);

    drop(client);
    let mut heard = Vec::new();
    while let Some(event) = events.recv().await {
        heard.push((event.kind, event.loss_reason()));
    }
    let lost = (EventKind::Lost, Some(LossReason::Closed));
    assert_eq!(heard, [(EventKind::Acquired, None), lost]);
}

#[tokio::test]
async fn waits_that_are_no_holds_end_too() {
    let (client, observer) = clients(Options::default().timeout(LONG_TIMEOUT));
    let resource = name("jobs");
    let _lock = observer.hold(&resource).await.unwrap();
    let mut request = crate::waiting_request(&client, Duration::from_secs(3_600));
    let mut holders = client.holders(&resource);
    holders.next().await.unwrap();
    let close = async {
        while observer.inspect(&resource).await.unwrap().queue == 0 {}
        client.close().await;
        assert_eq!(observer.inspect(&resource).await.unwrap().queue, 0);
    };
    let (acquired, freed, changed, ()) = tokio::join!(
        client.acquire_with(&mut request),
        client.wait_until_free(&resource),
        holders.next(),
        close
    );
    for error in [acquired.err(), freed.err(), changed.err()] {
        assert_eq!(*error.unwrap().kind(), ErrorKind::Closed);
    }
}

#[tokio::test]
async fn work_that_outlasts_the_timeout_keeps_its_lock_until_it_drops_the_handle() {
    let (client, observer) = clients(Options::default().timeout(Duration::from_millis(200)));
    let lock = client.hold(&name("a")).timeout(LONG_TIMEOUT).await.unwrap();
    client.close().await;
    assert_eq!(lock.check().unwrap_err().reason(), LossReason::Closed);
    assert_eq!(lock.remaining(), Duration::ZERO);
    assert!(is_held(&observer, "a").await);
    drop(lock);
    drop(observer.hold(&name("a")).wait(LONG_TIMEOUT).await.unwrap());
}
