//! The figures of the README are those in the tables of the pages that measure them.

use crate::markdown::table;
use crate::tree::{Tree, assert_none, assert_one};

const README: &str = "README.md";
const BENCHMARKS: &str = "docs/benchmarks.md";
const EXPERIMENT: &str = "docs/guards/testing.md";

/// Returns the first number of a cell, as it is written.
fn figure(cell: &str) -> &str {
    let mut words = cell.split(|c: char| !c.is_ascii_digit() && c != '.' && c != ',');
    words.find(|word| !word.is_empty()).unwrap_or_default()
}

fn value(figure: &str) -> f64 {
    figure.replace(',', "").parse().expect("a number")
}

/// Returns the figures in these columns of all rows that start with `row`, in the table that starts with `header`.
fn figures(page: &str, header: &str, row: &str, columns: &[usize]) -> Vec<String> {
    let rows = table(page, header).into_iter();
    let rows = rows.filter(|cells| cells.join(" | ").starts_with(row));
    let mut found = Vec::new();
    for cells in rows {
        found.extend(columns.iter().map(|&at| figure(&cells[at]).to_owned()));
    }
    found.retain(|figure| !figure.is_empty());
    assert!(!found.is_empty(), "the table {header:?} has no row {row:?}");
    found.sort_by(|a, b| value(a).total_cmp(&value(b)));
    found
}

/// Returns the largest load, such as "16 clients", up to which a single PostgreSQL server is faster than fencepost.
fn postgres_wins_up_to(page: &str) -> &str {
    const HEADER: &str = "locks per second";
    let rate = |system, column| value(&figures(page, HEADER, system, &[column])[0]);
    let header = page
        .lines()
        .find(|line| line.starts_with(&format!("| {HEADER} |")));
    let loads = header
        .expect("a table of the rates")
        .split(" | ")
        .enumerate()
        .skip(1);
    let won =
        loads.take_while(|&(column, _)| rate("PostgreSQL", column) > rate("fencepost |", column));
    won.last().expect("PostgreSQL is faster with one client").1
}

/// Returns what the README must say, according to the tables.
fn statements(tree: &Tree) -> Vec<String> {
    let page = tree.text(BENCHMARKS);
    let range = |header, row, columns: &[usize]| {
        let sorted = figures(page, header, row, columns);
        format!("{} to {}", sorted[0], sorted[sorted.len() - 1])
    };
    let one = |header, row, column| figures(page, header, row, &[column]).remove(0);
    let languages = |columns| range("ratio of locks per second", "", columns);
    let failover = |system, column| one("waiting", system, column);
    let fenced = range("database", "", &[3]);
    let bulk = |database| one("database, with Rust's guard", database, 5);
    let time = |command| one("command", command, 1);
    let unguarded =
        |column| figures(tree.text(EXPERIMENT), "row", "without a guard", &[column]).remove(0);
    vec![
        format!("{} times as many uncontended locks", languages(&[1, 2, 3])),
        format!("PostgreSQL server with up to {}", postgres_wins_up_to(page)),
        format!("Failover takes {} ms", failover("fencepost |", 2)),
        format!("{} ms if it goes silent", failover("fencepost |", 3)),
        format!(
            "etcd needs {} and {} ms",
            failover("etcd", 2),
            failover("etcd", 3)
        ),
        format!("transaction take {fenced} times as long"),
        format!(
            "1,000 rows under one lock takes from {} times as long in PostgreSQL to {} times in MySQL",
            bulk("PostgreSQL 15 | 1 | 1,000"),
            bulk("MySQL 8.4 | 1 | 1,000")
        ),
        format!("demo takes {} minutes", time("`cargo run")),
        format!("the tests {} minutes", time("`cargo test")),
        format!("lost {} of {} updates", unguarded(2), unguarded(1)),
    ]
}

/// Returns the text as readers see it, on one line.
fn visible(markdown: &str) -> String {
    let mut pieces = markdown.split("](");
    let mut text = pieces.next().unwrap_or_default().to_owned();
    text.extend(pieces.map(|piece| piece.split_once(')').map_or(piece, |(_, rest)| rest)));
    let text = text.replace(['[', '*'], "");
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn disagreements(tree: &Tree) -> Vec<String> {
    let readme = visible(tree.text(README));
    let is_stated = |statement: &String| {
        let is_digit = |c: char| c.is_ascii_digit();
        readme.match_indices(statement).any(|(at, _)| {
            let (before, after) = (&readme[..at], &readme[at + statement.len()..]);
            before.ends_with(' ') && !after.trim_start_matches(['.', ',']).starts_with(is_digit)
        })
    };
    let missing = statements(tree).into_iter().filter(|it| !is_stated(it));
    missing
        .map(|statement| format!("{README} does not say {statement:?}"))
        .collect()
}

#[test]
fn the_readme_has_the_measured_figures() {
    assert_none(&disagreements(&Tree::read()));
}

#[test]
fn a_new_measurement_is_detected() {
    let tree = Tree::read();
    let row = "| Go: fencepost ÷ etcd's concurrency | **";
    let measured = tree.text(BENCHMARKS).replace(row, &format!("{row}10"));
    let changed = Tree::from_files(&[
        (README, tree.text(README)),
        (BENCHMARKS, &measured),
        (EXPERIMENT, tree.text(EXPERIMENT)),
    ]);
    assert_one(&disagreements(&changed), &["uncontended locks"]);
}
