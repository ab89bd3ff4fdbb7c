//! Tables, and their place in `docs/benchmarks.md`.

use std::{fs, io, path::Path};

const END: &str = "<!-- to here -->";

/// Replaces the text between the markers of the command `writer` in the file `page`.
pub(crate) fn insert(page: &Path, writer: &str, tables: &str) -> io::Result<()> {
    let begin = format!("<!-- {writer} writes from here -->");
    let missing = || {
        let page = page.display();
        io::Error::other(format!("{page} has no lines `{begin}` and `{END}`"))
    };
    let text = fs::read_to_string(page)?;
    let (head, rest) = text.split_once(&begin).ok_or_else(missing)?;
    let (_, tail) = rest.split_once(END).ok_or_else(missing)?;
    fs::write(page, format!("{head}{begin}\n\n{tables}\n{END}{tail}"))
}

/// Leaves out rows without a value. Without rows, there is no table.
pub(crate) fn format_table(
    title: &str,
    columns: &[impl ToString],
    rows: impl IntoIterator<Item = (String, Vec<Option<String>>)>,
) -> String {
    let mut lines = String::new();
    for (name, cells) in rows {
        if cells.iter().any(Option::is_some) {
            let cells: Vec<_> = cells.into_iter().map(Option::unwrap_or_default).collect();
            lines += &format!("| {name} | {} |\n", cells.join(" | "));
        }
    }
    if lines.is_empty() {
        return lines;
    }
    let header: Vec<_> = columns.iter().map(ToString::to_string).collect();
    let separator = "---|".repeat(columns.len());
    format!(
        "| {title} | {} |\n|---|{separator}\n{lines}",
        header.join(" | ")
    )
}
