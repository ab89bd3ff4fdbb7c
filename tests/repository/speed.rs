//! The README's claims about speed follow from the tables that the benchmarks write.

use crate::markdown::table;
use crate::tree::{Tree, assert_none, assert_one};

const BENCHMARKS: &str = "docs/benchmarks.md";

/// The other systems, each with parts of the names of its libraries.
const SYSTEMS: [(&str, &[&str]); 4] = [
    ("etcd", &["etcd"]),
    ("ZooKeeper", &["Curator", "kazoo"]),
    ("Redis", &[]),
    ("PostgreSQL", &[]),
];

/// A name, and a cell for each case.
type Row = Vec<String>;

/// Returns the median of a cell like `**1,200** (900 to 1,300)`, as a number and as written.
fn median(cell: &str) -> Option<(f64, &str)> {
    let text = cell.split("**").nth(1)?;
    Some((text.replace(',', "").parse().ok()?, text))
}

fn medians(row: &Row) -> impl Iterator<Item = (f64, &str)> {
    row.iter().filter_map(|cell| median(cell))
}

fn range(ratios: &[&Row]) -> String {
    let mut all: Vec<_> = ratios.iter().flat_map(|row| medians(row)).collect();
    assert!(!all.is_empty(), "{BENCHMARKS} lacks the clients' ratios");
    all.sort_by(|a, b| a.0.total_cmp(&b.0));
    format!("{} to {} times", all[0].1, all[all.len() - 1].1)
}

/// Whether, in any case, `system` has a higher rate than one of the ways to call fencepost.
fn has_higher_rate(system: &str, rates: &[Row]) -> bool {
    let rows = |name| rates.iter().filter(move |row| row[0].starts_with(name));
    rows(system)
        .flat_map(|other| rows("fencepost").flat_map(move |own| other.iter().zip(own)))
        .filter_map(|(other, own)| median(other).zip(median(own)))
        .any(|(other, own)| other.0 > own.0)
}

/// Whether, in any case, one of our clients is slower than `library`.
fn has_ratio_below_one(library: &str, ratios: &[Row]) -> bool {
    let rows = ratios.iter().filter(|row| row[0].contains(library));
    rows.flat_map(medians).any(|(ratio, _)| ratio < 1.0)
}

/// Lists the systems that win a case, as in a sentence.
fn faster_systems(ratios: &[Row], rates: &[Row]) -> String {
    let mut faster = Vec::new();
    for (system, libraries) in SYSTEMS {
        let wins = |library: &&str| has_ratio_below_one(library, ratios);
        if has_higher_rate(system, rates) || libraries.iter().any(wins) {
            faster.push(system);
        }
    }
    let list = faster.join(", ");
    match list.rsplit_once(", ") {
        Some((others, last)) => format!("{others} and {last}"),
        None => list,
    }
}

fn missing_claims(tree: &Tree) -> Vec<String> {
    let sections = tree.text(BENCHMARKS).split_once("## By server");
    let (by_language, by_server) = sections.expect("the page must compare the servers");
    let ratios = table(by_language, "ratio of locks per second");
    let faster = faster_systems(&ratios, &table(by_server, "locks per second"));
    let (python, others): (Vec<_>, Vec<_>) =
        ratios.iter().partition(|row| row[0].starts_with("Python"));
    let claims = [
        format!("**{}**", range(&others)),
        format!("Python's {}", range(&python)),
        format!("In some cases, {faster} can be faster"),
    ];
    let readme = tree.text("README.md").replace('\n', " ");
    let missing = claims.iter().filter(|claim| !readme.contains(*claim));
    missing
        .map(|claim| format!("README.md: to agree with {BENCHMARKS}, it must say \"{claim}\""))
        .collect()
}

#[test]
fn the_readme_agrees_with_the_benchmarks() {
    assert_none(&missing_claims(&Tree::read()));
}

#[test]
fn a_changed_range_or_winner_is_noticed() {
    let readme =
        "**2.0 to 11 times**, Python's 1.1 to 1.5 times. In some cases, Redis can be faster.";
    let tables = "\
| ratio of locks per second | one | many |
|---|---|---|
| Go: fencepost ÷ etcd | **2.0** (0.90 to 3.0) | **11** |
| Python: fencepost ÷ kazoo | **1.1** | **1.5** |
## By server
| locks per second | one | many |
|---|---|---|
| fencepost | **500** | **5,000** |
| fencepost, JSON | **400** | |
| etcd | **200** | **2,000** |
| Redis | **1,000** | |";
    let check = |readme: &str, tables: &str| {
        let files = [("README.md", readme), (BENCHMARKS, tables)];
        missing_claims(&Tree::from_files(&files))
    };
    assert_none(&check(readme, tables));
    for (old, new, claim) in [
        ("11", "9.0", "2.0 to 9.0"),
        ("1.5", "1.6", "Python's 1.1 to 1.6"),
        ("200", "450", "etcd and Redis"),
    ] {
        assert_one(&check(readme, &tables.replace(old, new)), &[claim]);
    }
    let [readme, tables] = [readme, tables].map(|text| text.replace("1.1", "0.80"));
    assert_one(&check(&readme, &tables), &["ZooKeeper and Redis"]);
}
