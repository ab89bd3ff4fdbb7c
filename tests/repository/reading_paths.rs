//! The index states how long each of its reading paths takes, and no path takes more than 45 minutes.

use crate::documents::{INDEX, inner_links};
use crate::tree::{Tree, assert_none, assert_one};

const HEADINGS: [&str; 2] = ["For developers", "For operators"];
const MINUTES_MAX: usize = 45;
/// The stated time may exceed the computed one by this much, so that it can be a round number.
const MINUTES_ROUNDING: usize = 5;
const WORDS_PER_MINUTE: usize = 200;
const TUTORIAL: &str = "docs/tutorial.md";
/// The time to run the tutorial's commands, in addition to reading it.
const TUTORIAL_MINUTES: usize = 10;

/// Returns the minutes that the pages in the numbered list of a section take.
fn minutes(tree: &Tree, section: &str) -> usize {
    let is_item = |line: &&str| line.starts_with(|c: char| c.is_ascii_digit());
    let list: Vec<_> = section.lines().filter(is_item).collect();
    let list = Tree::from_files(&[(INDEX, &list.join("\n"))]);
    let (mut words, mut hands_on) = (0, 0);
    for (page, _) in inner_links(&list.files[0]) {
        words += tree.text(&page).split_whitespace().count();
        if page == TUTORIAL {
            hands_on += TUTORIAL_MINUTES;
        }
    }
    words.div_ceil(WORDS_PER_MINUTE) + hands_on
}

fn problem(tree: &Tree, heading: &str) -> Option<String> {
    let mut sections = tree.text(INDEX).split("\n## ");
    let section = sections.find(|it| it.starts_with(heading)).expect(heading);
    let (_, rest) = section.split_once("takes about ").expect(heading);
    let stated = rest.split_whitespace().next().unwrap_or_default();
    let stated: usize = stated.parse().expect("a number of minutes");
    let actual = minutes(tree, section);
    let most = MINUTES_MAX.min(actual + MINUTES_ROUNDING);
    (!(actual..=most).contains(&stated)).then(|| {
        format!(
            "{INDEX}: {heading:?} takes {actual} minutes, but says {stated}; the limit is {MINUTES_MAX}"
        )
    })
}

fn problems(tree: &Tree) -> Vec<String> {
    let problems = HEADINGS.iter().filter_map(|it| problem(tree, it));
    problems.collect()
}

#[test]
fn the_reading_paths_are_short_and_take_the_stated_time() {
    assert_none(&problems(&Tree::read()));
}

#[test]
fn a_wrong_time_or_a_long_path_is_detected() {
    let check = |stated: usize, reading: usize| {
        let index = format!(
            "\n## For developers\nIt takes about {stated} minutes.\n1. [a](tutorial.md)\
             \n## For operators\nIt takes about 0 minutes."
        );
        let tutorial = "word ".repeat(reading * WORDS_PER_MINUTE);
        problems(&Tree::from_files(&[(INDEX, &index), (TUTORIAL, &tutorial)]))
    };
    assert_none(&check(45, 33));
    assert_one(&check(40, 33), &["takes 43 minutes"]);
    assert_one(&check(45, 20), &["takes 30 minutes"]);
    assert_one(&check(50, 40), &["takes 50 minutes"]);
}
