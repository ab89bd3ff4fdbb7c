//! `docs/monitoring.md` lists exactly the metrics of guards. The table of a node's metrics is generated.

use std::collections::BTreeSet;

use fencepost_core::guard::monitoring::{Mode, Monitor, openmetrics};
use fencepost_server::telemetry::METRICS;

use crate::markdown;
use crate::tree::{Tree, assert_none};

const PAGE: &str = "docs/monitoring.md";

/// The metrics of guards in the tables of the page, without the suffix `_total` that only the text format adds.
fn described(tree: &Tree) -> BTreeSet<String> {
    let rows = tree.text(PAGE).lines().filter(|line| line.starts_with('|'));
    let names = rows.flat_map(markdown::code);
    names
        .filter(|name| name.starts_with("fencepost_guard_"))
        .map(|name| name.trim_end_matches("_total").to_owned())
        .collect()
}

fn of_guards() -> BTreeSet<String> {
    let text = openmetrics([&Monitor::new("a", Mode::Enforce)]);
    let types = text.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    let names = types.filter_map(|line| line.split(' ').next());
    names.map(str::to_owned).collect()
}

/// The metrics of nodes and guards, without `_total`.
pub(crate) fn exported() -> BTreeSet<String> {
    let of_nodes = METRICS.iter().map(|metric| metric.name);
    let of_nodes = of_nodes.map(|name| name.trim_end_matches("_total").to_owned());
    of_nodes.chain(of_guards()).collect()
}

#[test]
fn every_metric_of_a_guard_is_described() {
    let (described, exported) = (described(&Tree::read()), of_guards());
    let differ: Vec<_> = described.symmetric_difference(&exported).cloned().collect();
    assert_none(&differ);
}
