//! A holder and a waiter under `tracing-opentelemetry`, beside a layer that blocks.

use std::sync::{Mutex, mpsc};
use std::time::Duration;

use fencepost::{Client, Options, grant::Ttl};
use fencepost_proto::v1::LeftHow;
use fencepost_testing::fake::{Action, FakeNode};
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider};
use tracing::{Event, Instrument as _, Subscriber};
use tracing_subscriber::{Layer, layer::Context, prelude::*};

const TTL_MS: u64 = 2_000;

/// Blocks in each event of the client for five TTLs, or until the sender is dropped.
struct StuckLayer(Mutex<mpsc::Receiver<()>>);

impl<S: Subscriber> Layer<S> for StuckLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if event.metadata().target().starts_with("fencepost::") {
            let limit = Duration::from_millis(5 * TTL_MS);
            let _ = self.0.lock().unwrap().recv_timeout(limit);
        }
    }
}

/// The runtime has one thread, like that of a `BlockingClient`.
#[tokio::test]
async fn a_stuck_layer_delays_no_renewal_and_the_event_stays_in_its_span() {
    let exporter = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder()
        .with_simple_exporter(exporter.clone())
        .build();
    let (unblock, blocked) = mpsc::channel();
    tracing_subscriber::registry()
        .with(tracing_opentelemetry::layer().with_tracer(provider.tracer("test")))
        .with(StuckLayer(Mutex::new(blocked)))
        .init();
    // The client logs that the waiter joins the queue again.
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 1) => Action::LeaveQueue(LeftHow::Detached),
        _ => Action::Answer,
    })
    .await;
    node.configure(|node| node.lease_ms = TTL_MS);
    let client = Client::connect([&node.address], Options::default()).unwrap();

    let hold = client.hold(&"held".parse().unwrap());
    let lock = hold.ttl(Ttl::from_ms(TTL_MS).unwrap()).await.unwrap();
    let waiter = client.hold(&"awaited".parse().unwrap());
    let waiter = waiter.wait(Duration::from_secs(60)).into_future();
    drop(waiter.instrument(tracing::info_span!("job")).await.unwrap());
    for _ in 0..4 {
        lock.check().unwrap();
        lock.safe_until_changed(lock.safe_until()).await.unwrap();
    }

    drop(unblock);
    client.finish().await;
    let spans = exporter.get_finished_spans().unwrap();
    let job = spans.iter().find(|span| span.name == "job").unwrap();
    let mut events = job.events.iter();
    assert!(events.any(|event| event.name.contains("joining the queue again")));
}
