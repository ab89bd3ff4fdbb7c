//! `docs/command-line.md` lists exactly the values that `kind` can have in the JSON of a failed command.

use std::collections::BTreeSet;

use crate::markdown;
use crate::tree::{Tree, assert_none, assert_one};

const CODE: &str = "src/cli/session/caller.rs";
const PAGE: &str = "docs/command-line.md";

/// The strings in the `match` that sets the field.
fn printed(tree: &Tree) -> BTreeSet<String> {
    let lines = tree.text(CODE).lines().map(str::trim);
    lines
        .skip_while(|line| !line.starts_with("kind: match"))
        .take_while(|line| *line != "},")
        .filter_map(|line| line.split('"').nth(1))
        .map(str::to_owned)
        .collect()
}

fn problems(tree: &Tree) -> Vec<String> {
    let rows = markdown::table(tree.text(PAGE), "kind");
    let documented = rows
        .iter()
        .flat_map(|row| markdown::code(&row[0]))
        .collect();
    printed(tree)
        .symmetric_difference(&documented)
        .map(|kind| format!("`{kind}` is in only one of {CODE} and {PAGE}"))
        .collect()
}

#[test]
fn every_kind_of_failure_is_described() {
    let tree = Tree::read();
    assert!(!printed(&tree).is_empty(), "no kinds found in {CODE}");
    assert_none(&problems(&tree));
}

#[test]
fn a_missing_kind_is_detected() {
    let code = "kind: match kind {\nA => \"a\",\nB => \"b\",\n},\nother: \"c\",";
    let tree = Tree::from_files(&[(CODE, code), (PAGE, "| kind |\n|---|\n| `a` |")]);
    assert_one(&problems(&tree), &["`b`"]);
}
