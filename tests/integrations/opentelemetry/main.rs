//! An example of a listener, in `connect`: it exports the metrics that `docs/monitoring.md` describes.

mod traced;

use std::time::Duration;

use fencepost::{Client, Options, grant::Ttl};
use fencepost_testing::fake::{Action, FakeNode};
use opentelemetry::KeyValue;
use opentelemetry_sdk::metrics::{
    InMemoryMetricExporter, SdkMeterProvider,
    data::{AggregatedMetrics, MetricData},
};

fn connect(node: &FakeNode) -> Client {
    let meter = opentelemetry::global::meter("fencepost");
    let events = meter.f64_histogram("fencepost.client.event.duration");
    let bounds = vec![0.01, 0.1, 1.0, 10.0, 100.0, 1000.0];
    let events = events.with_unit("s").with_boundaries(bounds).build();
    let late = meter.u64_counter("fencepost.client.late.renewals").build();
    late.add(0, &[]); // The alert needs a first value.
    let options = Options::from_env().listener(move |event| {
        let mut labels = vec![KeyValue::new("event", event.kind.as_str())];
        if let Some(reason) = event.reason() {
            labels.push(KeyValue::new("reason", reason.as_str()));
        }
        events.record(event.duration.as_secs_f64(), &labels);
        if event.kind == fencepost::EventKind::Renewed {
            late.add(u64::from(event.duration < event.ttl / 3), &[]);
        }
    });
    Client::connect([&node.address], options).unwrap()
}

#[tokio::test]
async fn late_renewals_and_outages_are_counted_and_no_resource_is_a_label() {
    let exporter = InMemoryMetricExporter::default();
    let provider = SdkMeterProvider::builder()
        .with_periodic_exporter(exporter.clone())
        .build();
    opentelemetry::global::set_meter_provider(provider.clone());
    let slow = || Action::Slow(Duration::from_secs(3), Box::new(Action::Answer));
    let node = FakeNode::start_with("renew", slow).await;
    node.configure(|node| node.lease_ms = 9_000);

    let client = connect(&node);
    let hold = client.hold(&"jobs".parse().unwrap());
    let lock = hold.ttl(Ttl::from_ms(9_000).unwrap()).await.unwrap();
    lock.safe_until_changed(lock.safe_until()).await.unwrap();
    lock.release().await.unwrap();
    node.configure(|node| node.script = Box::new(|_, _| Action::HeldByOther));
    client.hold(&"jobs".parse().unwrap()).await.unwrap_err();
    node.configure(|node| node.cluster = 0);
    client.hold(&"jobs".parse().unwrap()).await.unwrap_err();
    client.finish().await;

    provider.force_flush().unwrap();
    let exported = exporter.get_finished_metrics().unwrap();
    let (mut late, mut labels) = (0, Vec::new());
    for metric in exported[0]
        .scope_metrics()
        .flat_map(|scope| scope.metrics())
    {
        match metric.data() {
            AggregatedMetrics::U64(MetricData::Sum(sum)) => {
                late = sum.data_points().map(|point| point.value()).sum()
            }
            AggregatedMetrics::F64(MetricData::Histogram(histogram)) => {
                let all = histogram.data_points().flat_map(|point| point.attributes());
                labels.extend(all.map(|label| label.value.to_string()));
            }
            other => panic!("unexpected metric: {other:?}"),
        }
    }
    labels.sort();
    labels.dedup();
    assert_eq!(
        labels,
        [
            "acquired",
            "busy",
            "not_acquired",
            "released",
            "renewal_failed",
            "renewed",
            "unavailable"
        ]
    );
    assert_eq!(late, 1);
}
