//! Each message of `docs/troubleshooting.md` is in a string of the product, in the file that the page names for it.

use crate::markdown;
use crate::tree::{Tree, assert_none, assert_one};

const PAGE: &str = "docs/troubleshooting.md";
const PRODUCT: [&str; 3] = ["src/", "clients/go/", "clients/python/"];

/// Returns the rows of all tables of messages. Each section has one table.
fn rows(tree: &Tree) -> Vec<Vec<String>> {
    let sections = tree.text(PAGE).split("\n## ");
    sections
        .flat_map(|section| markdown::table(section, "message"))
        .collect()
}

/// Returns the strings in a Rust, Go or Python file of the product, except those in comments, docstrings and tests.
fn product_strings(tree: &Tree, path: &str) -> Vec<String> {
    if path.contains("test") || !PRODUCT.iter().any(|prefix| path.starts_with(prefix)) {
        return Vec::new();
    }
    let comment = if path.ends_with(".py") { "#" } else { "//" };
    let text = tree.text(path).replace("\\\"", "'");
    let before_tests = text.split("mod tests {").next().unwrap_or_default();
    let without_docstrings: String = before_tests.split("\"\"\"").step_by(2).collect();
    // In Rust, a backslash continues a string after the indentation of the next line.
    let joined: String = without_docstrings
        .split("\\\n")
        .map(str::trim_start)
        .collect();

    let mut strings = Vec::new();
    for line in joined.lines() {
        let mut pieces = line.split('"');
        while pieces.next().is_some_and(|code| !code.contains(comment)) {
            strings.extend(pieces.next().map(str::to_owned));
        }
    }
    strings
}

/// Whether a string contains the message, in which `…` stands for any text.
fn has_message(string: &str, message: &str) -> bool {
    let mut rest = string;
    for part in message.split('…') {
        let Some((_, after)) = rest.split_once(part) else {
            return false;
        };
        rest = after;
    }
    true
}

fn problems(tree: &Tree) -> Vec<String> {
    let mut problems = Vec::new();
    for row in rows(tree) {
        for entry in row[0].split("-->") {
            let (quoted, path) = entry.split_once("<!--").unwrap_or((entry, "no file"));
            let path = path.trim();
            let strings = product_strings(tree, path);
            for message in markdown::code(quoted) {
                if !strings.iter().any(|string| has_message(string, &message)) {
                    problems.push(format!("{PAGE}: `{message}` is not in its source ({path})"));
                }
            }
        }
        if markdown::code(&row[0]).is_empty() || markdown::links(&row[1]).is_empty() {
            problems.push(format!("{PAGE}: {} needs a message and a link", row[0]));
        }
    }
    problems
}

#[test]
fn each_message_is_in_the_product_and_has_a_link() {
    let tree = Tree::read();
    assert!(rows(&tree).len() >= 12, "{PAGE} has lost a table");
    assert_none(&problems(&tree));
}

fn check_row(row: &str, path: &str, code: &str) -> Vec<String> {
    let page = format!("| message | cause |\n|---|---|\n{row}");
    problems(&Tree::from_files(&[(PAGE, &page), (path, code)]))
}

#[test]
fn a_message_that_the_product_lacks_is_detected() {
    let check = |path: &str, code: &str| {
        let row = format!("| `lock … is busy`<!-- {path} --> | [a](a.md) |");
        check_row(&row, path, code)
    };
    let python = "clients/python/src/a.py";
    assert_none(&check("src/a.rs", "#[error(\"lock {a} is \\\n  busy\")]"));
    assert_none(&check(python, r#"fail(f"lock \"{a}\" is busy")"#));
    for (path, code) in [
        ("src/a.rs", r#"fail("lock {a} is held")"#),
        ("src/a.rs", r#"fail("lock {a}", " is busy")"#),
        ("src/a.rs", r#"fail("a") // "lock a is busy""#),
        ("src/a.rs", r#"mod tests { "lock a is busy" }"#),
        ("src/a/tests.rs", r#""lock a is busy""#),
        ("clients/go/a_test.go", r#""lock a is busy""#),
        ("tests/a.rs", r#""lock a is busy""#),
        (python, r#"pass  # "lock a is busy""#),
        (python, r#""""lock a is busy""""#),
    ] {
        assert_one(&check(path, code), &["lock … is busy", path]);
    }
}

#[test]
fn a_row_without_a_source_or_a_link_is_detected() {
    let check = |row| check_row(row, "src/a.rs", r#""busy""#);
    assert_one(&check("| `busy` | [a](a.md) |"), &["no file"]);
    assert_one(&check("| `busy`<!-- src/a.rs --> | Wait. |"), &["a link"]);
}
