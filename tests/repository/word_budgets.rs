//! The guide can be read in an hour. Words count as in `wc -w`.

use std::collections::BTreeSet;

use crate::documents::{INDEX, resolve};
use crate::markdown;
use crate::tree::{Tree, assert_none, assert_one};

const GUIDE_WORDS_MAX: usize = 12_000;

/// Returns the pages that the index links under "Guide".
fn guide(tree: &Tree) -> BTreeSet<String> {
    let mut sections = tree.text(INDEX).split("\n## ");
    let section = sections.find(|section| section.starts_with("Guide\n"));
    let links = markdown::links(section.expect("the index must have a section `Guide`"));
    let pages = links.iter().filter_map(|link| link.split('#').next());
    pages.map(|page| resolve(INDEX, page)).collect()
}

fn excess(tree: &Tree, pages: &BTreeSet<String>, limit: usize) -> Vec<String> {
    let words = |page: &String| tree.text(page).split_whitespace().count();
    let total: usize = pages.iter().map(words).sum();
    if total <= limit {
        return Vec::new();
    }
    let lines = pages.iter().map(|page| format!("{:6} {page}", words(page)));
    let lines = lines.collect::<Vec<_>>().join("\n");
    vec![format!(
        "{lines}\nThese pages have {total} words, and may have {limit}. Move rare cases out of the guide, and remove what \
         stands twice. Keep full sentences, and every warning, reason and limit."
    )]
}

#[test]
fn the_guide_keeps_its_budget() {
    let tree = Tree::read();
    let guide = guide(&tree);
    assert!(guide.len() >= 10, "{guide:?}");
    assert_none(&excess(&tree, &guide, GUIDE_WORDS_MAX));
}

#[test]
fn one_word_too_many_is_detected() {
    let index = "\n## Guide\n[a](../a.md#top) [b](b.md) [b](b.md)\n## Reference\n[c](c.md)";
    let tree = Tree::from_files(&[
        (INDEX, index),
        ("a.md", "one\ntwo"),
        ("docs/b.md", "three"),
        ("docs/c.md", "four"),
    ]);
    assert_none(&excess(&tree, &guide(&tree), 3));
    assert_one(&excess(&tree, &guide(&tree), 2), &["3 words", "docs/b.md"]);
}
