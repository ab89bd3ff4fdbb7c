//! Release builds contain no switches for tests.

use crate::tree::{Tree, assert_none, assert_one};

/// Finds top-level items that name a `FENCEPOST_TEST_` variable and are compiled in release builds.
fn released_switches(tree: &Tree) -> Vec<String> {
    let mut problems = Vec::new();
    for file in tree.files_in(&["src/"], ".rs") {
        let mut is_released = true;
        for line in file.text.lines() {
            if ["#[cfg(debug_assertions)]", "#[cfg(test)]"].contains(&line) {
                is_released = false;
            }
            if is_released && line.contains("FENCEPOST_TEST_") {
                problems.push(format!(
                    "{}: a test switch needs #[cfg(debug_assertions)]",
                    file.path
                ));
            }
            let ends_item = !line.starts_with(' ') && line.ends_with(['}', ';']);
            is_released |= ends_item;
        }
    }
    problems
}

#[test]
fn only_debug_builds_have_test_switches() {
    assert_none(&released_switches(&Tree::read()));
    let switch = "fn a() {\n    var(\"FENCEPOST_TEST_A\");\n}\n";
    let text = format!("#[cfg(debug_assertions)]\n{switch}{switch}");
    let tree = Tree::from_files(&[("src/a.rs", &text)]);
    assert_one(&released_switches(&tree), &["src/a.rs"]);
}
