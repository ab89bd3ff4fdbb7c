//! The alerts and the dashboard in `deploy/monitoring` use existing metrics. Each alert has a test, and a link to what to do.

use crate::markdown;
use crate::metrics::exported;
use crate::tree::{Tree, assert_none, assert_one};

const RULES: &str = "deploy/monitoring/alerts.yaml";
const DASHBOARD: &str = "deploy/monitoring/dashboard.json";
const TESTS: [&str; 2] = [
    "tests/deploy/alerts-test.yaml",
    "tests/deploy/alerts-hourly-test.yaml",
];
const PAGE: &str = "docs/monitoring.md";

/// These have the metrics of clients.
const LISTENERS: [&str; 2] = [
    "tests/integrations/opentelemetry/main.rs",
    "clients/java/examples/src/main/java/fencepost/examples/MicrometerListener.java",
];

/// The label of a node's cluster, and the start of the names of recording rules.
const CLUSTER_LABEL: &str = "fencepost_cluster";

fn unknown_metrics(tree: &Tree) -> Vec<String> {
    let exported = exported();
    let exists = |name: &str| {
        let stems = ["", "_bucket", "_total"].map(|suffix| name.strip_suffix(suffix));
        let is_recorded = tree.text(RULES).contains(&format!("record: {name}\n"));
        let instrument = name
            .trim_end_matches("_total")
            .trim_end_matches("_seconds_count");
        let instrument = format!("\"{}\"", instrument.replace('_', "."));
        name == CLUSTER_LABEL
            || LISTENERS
                .iter()
                .any(|it| tree.text(it).contains(&instrument))
            || is_recorded
            || stems
                .into_iter()
                .flatten()
                .any(|stem| exported.contains(stem))
    };
    let mut problems = Vec::new();
    for path in [RULES, DASHBOARD] {
        let is_separator = |c: char| !c.is_alphanumeric() && c != '_' && c != ':';
        let words = tree.text(path).split(is_separator);
        let unknown = words.filter(|word| word.starts_with("fencepost_") && !exists(word));
        problems.extend(unknown.map(|name| format!("{path}: there is no metric {name}")));
    }
    problems
}

fn incomplete_alerts(tree: &Tree) -> Vec<String> {
    let headings = markdown::anchors(tree.text(PAGE));
    let tests = TESTS.map(|path| tree.text(path)).concat();
    let mut problems = Vec::new();
    for rule in tree.text(RULES).split("- alert: ").skip(1) {
        let name = rule.lines().next().unwrap_or_default();
        let anchor = name.to_lowercase();
        let link = format!("runbook_url: {PAGE}#{anchor}\n");
        let fires = format!("alertname=\"{name}\",alertstate=\"firing\"");
        let is_silent = format!("{{alertname: {name}, ");
        for (is_there, what) in [
            (rule.contains(&link), "link to its section"),
            (headings.contains(&anchor), "section in the documentation"),
            (tests.contains(&fires), "test in which it fires"),
            (tests.contains(&is_silent), "test in which it is silent"),
        ] {
            if !is_there {
                problems.push(format!("{RULES}: {name} has no {what}"));
            }
        }
    }
    let lines = tree.text(PAGE).lines();
    for name in lines.filter_map(|line| line.strip_prefix("### Fencepost")) {
        if !tree
            .text(RULES)
            .contains(&format!("- alert: Fencepost{name}\n"))
        {
            problems.push(format!("{PAGE}: there is no alert Fencepost{name}"));
        }
    }
    problems
}

#[test]
fn alerts_and_dashboard_use_existing_metrics() {
    let tree = Tree::read();
    assert!(tree.has(RULES) && tree.has(DASHBOARD));
    assert_none(&unknown_metrics(&tree));
    let query = "fencepost_ready{fencepost_cluster=\"a\"} + fencepost_steady";
    let example = Tree::from_files(&[(DASHBOARD, query)]);
    assert_one(&unknown_metrics(&example), &["fencepost_steady"]);
}

#[test]
fn each_alert_is_tested_and_links_to_what_to_do() {
    assert_none(&incomplete_alerts(&Tree::read()));
    let example = Tree::from_files(&[(RULES, "- alert: FencepostA\n"), (PAGE, "### FencepostB\n")]);
    assert_eq!(incomplete_alerts(&example).len(), 5);
}
