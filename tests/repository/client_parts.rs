//! The table of the clients' parts names only files that exist.

use crate::tree::{Tree, assert_none, assert_one};

const PAGE: &str = "docs/writing-a-client.md";

/// Returns the cells of a row, without the name of the part.
fn cells(row: &str) -> impl Iterator<Item = &str> {
    row.trim_matches('|').split('|').skip(1).map(str::trim)
}

/// The heading of each column links to the directory of its files.
fn missing_files(tree: &Tree) -> Vec<String> {
    let lines = tree.text(PAGE).lines();
    let mut rows = lines
        .skip_while(|line| !line.starts_with("| part |"))
        .take_while(|line| line.starts_with('|'));
    let headings = rows.next().expect("the page must have a table of parts");
    let mut problems = Vec::new();
    for row in rows.skip(1) {
        assert_eq!(cells(row).count(), cells(headings).count(), "{row}");
        for (heading, cell) in cells(headings).zip(cells(row)) {
            let (_, link) = heading.split_once("(../").expect("a heading is a link");
            let path = format!("{}/{}", link.trim_end_matches(')'), cell.trim_matches('`'));
            if cell != "none" && !tree.has(&path) {
                problems.push(format!("{PAGE} names {path}, which does not exist"));
            }
        }
    }
    problems
}

#[test]
fn every_file_in_the_table_exists() {
    assert_none(&missing_files(&Tree::read()));
}

#[test]
fn a_missing_file_is_detected() {
    let table = "| part | [A](../a) | [B](../b) |\n|---|---|---|\n| x | `x.go` | `x.go` |\n| y | `y/` | none |";
    let tree = Tree::from_files(&[(PAGE, table), ("a/x.go", ""), ("a/y/z.go", "")]);
    assert_one(&missing_files(&tree), &["b/x.go"]);
}
