//! Each promise in `docs/guarantees.md` has existing tests in `tests/VERIFICATION.md`.

use crate::markdown;
use crate::tree::{Tree, assert_none, assert_one};

const GUARANTEES: &str = "docs/guarantees.md";
const PAGE: &str = "tests/VERIFICATION.md";

/// The promises: the headings before "Not promised", in lower case.
fn promised(tree: &Tree) -> Vec<String> {
    let lines = tree.text(GUARANTEES).lines();
    let headings = lines.filter_map(|line| line.strip_prefix("## "));
    let promises = headings.take_while(|heading| *heading != "Not promised");
    promises.map(str::to_lowercase).collect()
}

fn problems(tree: &Tree) -> Vec<String> {
    let rows = markdown::table(tree.text(PAGE), "promise");
    let mut problems = Vec::new();
    for name in promised(tree) {
        if !rows.iter().any(|row| row[0] == format!("**{name}**")) {
            problems.push(format!("{PAGE}: the promise '{name}' has no row"));
        }
    }
    for row in &rows {
        let tests = markdown::code(&row[1]);
        if tests.is_empty() {
            problems.push(format!("{PAGE}: {} names no test", row[0]));
        }
        for test in tests {
            let (path, function) = test.split_once("::").unwrap_or((&test, ""));
            if !tree.text(path).contains(&format!("fn {function}(")) {
                problems.push(format!("{PAGE}: there is no test {test}"));
            }
        }
    }
    problems
}

#[test]
fn every_promise_has_tests() {
    let tree = Tree::read();
    assert!(promised(&tree).len() >= 8, "no promises in {GUARANTEES}");
    assert_none(&problems(&tree));
}

/// A row links its test, and names it in a comment.
#[test]
fn every_case_of_a_frozen_process_has_a_test() {
    let tree = Tree::read();
    let mut rows = markdown::table(tree.text("docs/failure-modes.md"), "where it froze");
    rows.retain(|row| !row[0].starts_with("**"));
    assert!(rows.len() >= 30, "{rows:?}");
    for row in rows {
        let (_, test) = row[2].split_once("([test](../").expect(&row[0]);
        let (path, name) = test.split_once("))<!-- ").expect(&row[0]);
        let name = name.trim_end_matches(" -->");
        assert!(tree.text(path).contains(name), "{path} has no test {name}");
    }
}

#[test]
fn a_promise_without_a_test_is_detected() {
    let check = |page: &str| {
        let test = ("tests/a.rs", "fn rises() {}");
        problems(&Tree::from_files(&[
            (GUARANTEES, "## Order\n## Unique\n## Not promised"),
            (PAGE, page),
            test,
        ]))
    };
    let head = "| promise | shown by |\n|---|---|\n";
    let both =
        format!("{head}| **order** | `tests/a.rs::rises` |\n| **unique** | `tests/a.rs::rises` |");
    assert_none(&check(&both));
    assert_one(
        &check(&both.replace("| **unique**", "| **other**")),
        &["'unique' has no row"],
    );
    assert_one(
        &check(&both.replacen("rises", "falls", 1)),
        &["tests/a.rs::falls"],
    );
    assert_one(
        &check(&both.replacen("`tests/a.rs::rises`", "soon", 1)),
        &["names no test"],
    );
}
