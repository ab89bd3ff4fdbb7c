//! The types of metrics: counters, gauges and histograms, with or without a label.

use std::time::Duration;

use prometheus_client::{
    metrics::{
        counter::Counter as RawCounter, family::Family, gauge::Gauge as RawGauge,
        histogram::Histogram as RawHistogram,
    },
    registry::{Metric as Registrable, Registry},
};

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricKind {
    /// Only increases, and starts at 0 with the process.
    Counter,
    /// Increases and decreases.
    Gauge,
    /// A distribution: `_bucket`, `_sum` and `_count`.
    Histogram,
}

/// A metric.
#[derive(Debug)]
pub struct Metric {
    /// Name in the output. Counters end in `_total`.
    pub name: &'static str,
    /// Type of the metric.
    pub kind: MetricKind,
    /// Names of its labels.
    pub labels: &'static [&'static str],
    /// Description with its unit, in one sentence.
    pub help: &'static str,
}

impl Metric {
    /// The name for the encoder, which adds `_total` to counters itself.
    pub(super) fn family_name(&self) -> &'static str {
        match self.kind {
            MetricKind::Counter => self.name.trim_end_matches("_total"),
            MetricKind::Gauge | MetricKind::Histogram => self.name,
        }
    }
}

/// A counter.
#[derive(Clone, Debug, Default)]
pub struct Counter(RawCounter);

impl Counter {
    /// Adds one.
    pub fn inc(&self) {
        self.0.inc();
    }

    /// Adds `more`.
    pub fn add(&self, more: u64) {
        self.0.inc_by(more);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.get()
    }
}

/// A histogram.
#[derive(Clone, Debug)]
pub struct Histogram(RawHistogram);

impl Histogram {
    /// Records a duration.
    pub fn observe_duration(&self, time: Duration) {
        self.0.observe(time.as_secs_f64());
    }

    /// Records a number of items.
    pub fn observe_count(&self, count: usize) {
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        self.0.observe(f64::from(count));
    }
}

/// A gauge.
#[derive(Clone, Debug, Default)]
pub struct Gauge(RawGauge);

impl Gauge {
    /// Sets the value and returns the previous one.
    pub fn set(&self, value: u64) -> u64 {
        let before = self.0.set(i64::try_from(value).unwrap_or(i64::MAX));
        u64::try_from(before).unwrap_or(0)
    }
}

type Label = [(&'static str, &'static str); 1];

/// One counter for each value of a label.
#[derive(Debug)]
pub(crate) struct Counters {
    label: &'static str,
    family: Family<Label, RawCounter>,
}

impl Counters {
    /// Returns the counter for this value of the label. A new one appears in the output with 0.
    pub(crate) fn with(&self, value: &'static str) -> Counter {
        Counter(self.family.get_or_create_owned(&[(self.label, value)]))
    }
}

/// One histogram for each value of a label.
#[derive(Debug)]
pub(crate) struct Histograms {
    label: &'static str,
    family: Family<Label, RawHistogram>,
}

impl Histograms {
    pub(crate) fn with(&self, value: &'static str) -> Histogram {
        Histogram(self.family.get_or_create_owned(&[(self.label, value)]))
    }
}

/// A gauge that is always 1, and has its information in the labels.
#[derive(Debug)]
pub(super) struct Info {
    labels: &'static [&'static str],
    family: Family<Vec<(&'static str, String)>, RawGauge>,
}

impl Info {
    /// Takes the values in the order of the labels.
    pub(super) fn set(&self, values: &[&str]) {
        let values = values.iter().map(|value| (*value).to_owned());
        let labels = self.labels.iter().copied().zip(values).collect();
        self.family.get_or_create(&labels).set(1);
    }
}

/// A type that a row in the table of metrics can have.
pub(super) trait Handle {
    const KIND: MetricKind;

    /// Creates the metric, and adds it to the output.
    fn register(registry: &mut Registry, metric: &Metric) -> Self;
}

impl Handle for Counter {
    const KIND: MetricKind = MetricKind::Counter;

    fn register(registry: &mut Registry, metric: &Metric) -> Self {
        Self(register(registry, metric, RawCounter::default()))
    }
}

impl Handle for Gauge {
    const KIND: MetricKind = MetricKind::Gauge;

    fn register(registry: &mut Registry, metric: &Metric) -> Self {
        Self(register(registry, metric, RawGauge::default()))
    }
}

impl Handle for Histogram {
    const KIND: MetricKind = MetricKind::Histogram;

    fn register(registry: &mut Registry, metric: &Metric) -> Self {
        Self(register(registry, metric, histogram_for(metric)()))
    }
}

impl Handle for Counters {
    const KIND: MetricKind = MetricKind::Counter;

    fn register(registry: &mut Registry, metric: &Metric) -> Self {
        Self {
            label: metric.labels[0],
            family: register(registry, metric, Family::default()),
        }
    }
}

impl Handle for Histograms {
    const KIND: MetricKind = MetricKind::Histogram;

    fn register(registry: &mut Registry, metric: &Metric) -> Self {
        let family = Family::new_with_constructor(histogram_for(metric));
        Self {
            label: metric.labels[0],
            family: register(registry, metric, family),
        }
    }
}

impl Handle for Info {
    const KIND: MetricKind = MetricKind::Gauge;

    fn register(registry: &mut Registry, metric: &Metric) -> Self {
        Self {
            labels: metric.labels,
            family: register(registry, metric, Family::default()),
        }
    }
}

fn register<M: Registrable + Clone>(registry: &mut Registry, metric: &Metric, raw: M) -> M {
    // The registry adds the full stop again.
    let help = metric.help.trim_end_matches('.');
    registry.register(metric.family_name(), help, raw.clone());
    raw
}

/// The unit in the name of a histogram decides its buckets.
fn histogram_for(metric: &Metric) -> fn() -> RawHistogram {
    if metric.name.ends_with("_seconds") {
        latency_histogram
    } else {
        batch_size_histogram
    }
}

/// Buckets from 0.1 ms to about 13 s, doubling.
fn latency_histogram() -> RawHistogram {
    RawHistogram::new((0..18).map(|step| 0.0001 * f64::from(1 << step)))
}

/// Buckets from 1 to 512, doubling.
fn batch_size_histogram() -> RawHistogram {
    RawHistogram::new((0..10).map(|step| f64::from(1 << step)))
}
