//! The code in the documents, for tests that run it.

/// Returns the first line and the contents of each fenced block.
pub fn blocks(page: &str) -> impl Iterator<Item = (&str, &str)> {
    let blocks = page.split("```").skip(1).step_by(2);
    blocks.map(|block| block.split_once('\n').unwrap())
}

/// Returns the contents of the blocks with this first line.
pub fn blocks_in<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let found = blocks(page).filter(|(head, _)| *head == language);
    found.map(|(_, text)| text).collect()
}
