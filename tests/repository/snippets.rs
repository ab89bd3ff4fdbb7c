//! Code in guides is copied from programs that compile or run, and the tests that documents mention exist.

use crate::tree::{Tree, assert_none, assert_one};

/// The guides, the language of the code blocks, and the programs that the blocks are copied from. A block with a file name
/// after the language is not a copy.
const GUIDES: [(&str, &str, &[&str]); 4] = [
    (
        "src/client/README.md",
        "rust",
        &[
            "examples/guarded_write.rs",
            "examples/transfer.rs",
            "examples/blocking.rs",
            "examples/leader_election.rs",
            "tests/client/hold/tickets.rs",
            "tests/client/memory.rs",
        ],
    ),
    (
        "docs/guards/unfenced-calls.md",
        "python",
        &[
            "examples/recipes/payment.py",
            "clients/python/examples/test_features.py",
        ],
    ),
    (
        "docs/guards/outages.md",
        "python",
        &["examples/recipes/leader.py"],
    ),
    (
        "docs/shared-locks.md",
        "python",
        &["clients/python/examples/blob_store.py"],
    ),
];

/// Code without comments and white space: a page breaks lines where they read well.
fn code(text: &str) -> String {
    let lines = text.lines().map(str::trim);
    let code = lines.filter(|line| !line.starts_with("//"));
    code.flat_map(str::split_whitespace).collect()
}

/// The code blocks of a page that have only a language.
fn blocks<'p>(page: &'p str, language: &str) -> Vec<&'p str> {
    let opening = format!("```{language}\n");
    let after = page.split(opening.as_str()).skip(1);
    after
        .map(|rest| rest.split("```").next().unwrap_or_default())
        .collect()
}

fn problems(tree: &Tree) -> Vec<String> {
    let mut problems = Vec::new();
    for (guide, language, examples) in GUIDES {
        let programs: Vec<_> = examples
            .iter()
            .map(|example| code(tree.text(example)))
            .collect();
        for block in blocks(tree.text(guide), language) {
            let wanted = code(block);
            if !programs.iter().any(|program| program.contains(&wanted)) {
                let first = block.lines().next().unwrap_or("an empty block");
                problems.push(format!(
                    "{guide}: this block is not in {}: {first}",
                    examples.join(", ")
                ));
            }
        }
    }
    problems
}

#[test]
fn code_in_guides_is_copied_from_programs() {
    let tree = Tree::read();
    for (guide, language, _) in GUIDES {
        assert!(blocks(tree.text(guide), language).len() >= 2, "{guide}");
    }
    assert_none(&problems(&tree));
}

#[test]
fn a_block_that_differs_from_the_program_is_detected() {
    let (guide, _, examples) = GUIDES[0];
    let page = "```rust\n// Why.\na();\nb();\n```\n```rust\nb();\na();\n```\n";
    let program = "fn main() {\n    a();\n    // How.\n    b();\n}\n";
    let tree = Tree::from_files(&[(guide, page), (examples[0], program)]);
    assert_one(&problems(&tree), &["b();"]);
}

/// Finds mentions of `tests/....rs::name` without such a test.
fn missing_tests(tree: &Tree) -> Vec<String> {
    let mut problems = Vec::new();
    for page in tree.files_in(&["docs/", "README.md"], ".md") {
        for code in page.text.split('`').skip(1) {
            let named = code.strip_prefix("tests/").and(code.split_once("::"));
            let Some((file, function)) = named.filter(|_| !code.contains(char::is_whitespace))
            else {
                continue;
            };
            let path = page.path.as_str();
            // A test function for several databases has a type parameter.
            let has_test = |text: &str| {
                let starts = ["(", "<"].map(|next| format!("fn {function}{next}"));
                starts.iter().any(|start| text.contains(start))
            };
            if !tree.has(file) || !has_test(tree.text(file)) {
                problems.push(format!("{path}: there is no test {code}"));
            }
        }
    }
    problems
}

#[test]
fn tests_in_documents_exist() {
    assert_none(&missing_tests(&Tree::read()));
}

#[test]
fn a_missing_test_is_detected() {
    let tree = Tree::from_files(&[
        (
            "docs/a.md",
            "`tests/a.rs::is_there` and `tests/a.rs::is_not`",
        ),
        ("tests/a.rs", "fn is_there() {}"),
    ]);
    assert_one(&missing_tests(&tree), &["docs/a.md", "tests/a.rs::is_not"]);
}
