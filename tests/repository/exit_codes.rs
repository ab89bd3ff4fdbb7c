//! The documents list the exit codes of the source: `docs/command-line.md` those of clients, and
//! `docs/repairing-a-cluster.md` those of nodes.

use std::collections::BTreeMap;

use crate::markdown;
use crate::tree::{Tree, assert_none, assert_one};

const CODE: &str = "src/cli/output/exit.rs";
const PAGES: [&str; 2] = ["docs/command-line.md", "docs/repairing-a-cluster.md"];
const UNIT: &str = "deploy/fencepost@.service";

/// Maps names to numbers, from lines like `pub(crate) const USAGE: u8 = 2;`.
fn codes_in_source(tree: &Tree) -> BTreeMap<String, String> {
    let constants = tree.text(CODE).lines().filter_map(|line| {
        let (_, constant) = line.strip_suffix(';')?.split_once("const ")?;
        constant.split_once(": u8 = ")
    });
    constants
        .map(|(name, number)| (name.to_owned(), number.to_owned()))
        .collect()
}

/// Returns page, name and number, from rows like ``| 2 | `USAGE` | ...``.
fn codes_in_pages(tree: &Tree) -> Vec<(&'static str, String, String)> {
    let mut codes = Vec::new();
    for page in PAGES {
        for row in markdown::table(tree.text(page), "code") {
            let name = markdown::code(&row[1]).join("");
            // Success and signals have no constant.
            if !name.is_empty() {
                codes.push((page, name, row[0].clone()));
            }
        }
    }
    codes
}

fn problems(tree: &Tree) -> Vec<String> {
    let (code, documented) = (codes_in_source(tree), codes_in_pages(tree));
    let mut problems = Vec::new();
    for (name, number) in &code {
        if !documented.iter().any(|(_, other, _)| other == name) {
            let pages = PAGES.join(" and ");
            problems.push(format!("`{name}` ({number}) is missing in {pages}"));
        }
    }
    for (page, name, number) in &documented {
        match code.get(name) {
            Some(other) if other == number => {}
            Some(other) => {
                problems.push(format!("`{name}` is {other} in {CODE}, {number} in {page}"))
            }
            None => problems.push(format!("`{name}` is in {page}, but not in {CODE}")),
        }
    }
    if code
        .values()
        .collect::<std::collections::BTreeSet<_>>()
        .len()
        != code.len()
    {
        problems.push(format!("two names have the same number in {CODE}"));
    }
    problems
}

/// systemd must not restart a node after an error that a restart cannot fix.
fn unit_problems(tree: &Tree) -> Vec<String> {
    let code = codes_in_source(tree);
    let permanent = [
        "USAGE",
        "CONFIGURATION",
        "IDENTITY",
        "STORAGE_DAMAGED",
        "RAFT_FATAL",
    ];
    let codes: Vec<&str> = permanent
        .iter()
        .map(|name| code.get(*name).map_or("?", String::as_str))
        .collect();
    let line = format!("RestartPreventExitStatus={}", codes.join(" "));
    let has_line = tree.text(UNIT).lines().any(|other| other == line);
    if has_line {
        Vec::new()
    } else {
        vec![format!("{UNIT}: the line `{line}` is missing")]
    }
}

#[test]
fn documents_and_source_have_the_same_codes() {
    let tree = Tree::read();
    assert!(
        codes_in_source(&tree).len() >= 10,
        "no exit codes found in {CODE}"
    );
    assert_none(&problems(&tree));
}

#[test]
fn systemd_does_not_restart_after_permanent_errors() {
    assert_none(&unit_problems(&Tree::read()));
}

#[test]
fn a_missing_code_is_detected() {
    let code = "pub(crate) const OK: u8 = 0;\npub(crate) const USAGE: u8 = 2;";
    let page = |rows: &str| format!("| code | name |\n|---|---|\n{rows}");
    let check = |rows: &str| problems(&Tree::from_files(&[(CODE, code), (PAGES[0], &page(rows))]));
    assert_none(&check("| 0 | `OK` |\n| 2 | `USAGE` |"));
    assert_one(
        &check("| 0 | `OK` |\n| 3 | `USAGE` |"),
        &["`USAGE` is 2", "3 in"],
    );
    assert_one(&check("| 0 | `OK` |"), &["`USAGE` (2) is missing"]);
    assert_one(
        &check("| 0 | `OK` |\n| 2 | `USAGE` |\n| 9 | `MORE` |"),
        &["`MORE` is in"],
    );
    let twice = "const OK: u8 = 0;\nconst USAGE: u8 = 0;";
    let rows = page("| 0 | `OK` |\n| 0 | `USAGE` |");
    assert_one(
        &problems(&Tree::from_files(&[(CODE, twice), (PAGES[0], &rows)])),
        &["two names"],
    );
}

#[test]
fn a_missing_code_in_the_unit_is_detected() {
    let names = [
        "USAGE",
        "CONFIGURATION",
        "IDENTITY",
        "STORAGE_DAMAGED",
        "RAFT_FATAL",
    ];
    let code: String = names
        .iter()
        .zip(2..)
        .map(|(name, code)| format!("const {name}: u8 = {code};\n"))
        .collect();
    let check = |unit| unit_problems(&Tree::from_files(&[(CODE, &code), (UNIT, unit)]));
    assert_none(&check("[Service]\nRestartPreventExitStatus=2 3 4 5 6\n"));
    assert_one(
        &check("[Service]\nRestartPreventExitStatus=2 3 4 6\n"),
        &["2 3 4 5 6"],
    );
}
