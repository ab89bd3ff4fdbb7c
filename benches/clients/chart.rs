//! The chart: our clients beside the usual library of each language, with a column of bars for each case.

use crate::{
    common::number::number,
    contenders::{Api, Case, Contender, System},
    results::Results,
};

const TITLE: &str = "Locks acquired and released per second";
const CASES: [Case; 2] = [Case::OneHolder, Case::ManyHolders];

const WIDTH: f64 = 800.0;
const MARGIN: f64 = 20.0;
const NAMES_X: f64 = 120.0;
const BARS_X: f64 = 290.0;
const COLUMN_WIDTH: f64 = (WIDTH - MARGIN - BARS_X) / CASES.len() as f64;
const ROW_HEIGHT: f64 = 21.0;
const LANGUAGE_GAP: f64 = 12.0;
const BAR_HEIGHT: f64 = 14.0;
/// The space for a number beside the longest bar.
const NUMBER_WIDTH: f64 = 60.0;

/// The colors follow the reader's color scheme.
const STYLE: &str = "
  text { font: 14px system-ui, -apple-system, 'Segoe UI', Roboto, 'Liberation Sans', sans-serif; fill: #1f2328 }
  .title { font-size: 16px; font-weight: 600 }
  .language { font-weight: 600 }
  .quiet { font-size: 13px; fill: #59636e }
  .right { text-anchor: end }
  .page { fill: #ffffff; stroke: #d1d9e0 }
  .bar { fill: #afb8c1 }
  .own { fill: #1f6feb }
  @media (prefers-color-scheme: dark) {
    text { fill: #f0f6fc }
    .quiet { fill: #9198a1 }
    .page { fill: #0d1117; stroke: #3d444d }
    .bar { fill: #656c76 }
    .own { fill: #4493f8 }
  }
";

/// Draws the median rates as SVG.
pub(crate) fn draw(results: &Results) -> String {
    let mut rows = results.contenders();
    rows.retain(|row| row.is_client() || row.api == Api::Usual);
    let x = |column: usize| BARS_X + column as f64 * COLUMN_WIDTH;

    let mut body = text(MARGIN, 34.0, "title", TITLE);
    let note = "three servers that sync; each column has its own scale";
    body += &text(WIDTH - MARGIN, 34.0, "quiet right", note);
    let mut y = 66.0;
    for (column, case) in CASES.iter().enumerate() {
        body += &text(x(column), y, "quiet", &case.to_string());
    }
    y -= LANGUAGE_GAP / 2.0;
    for group in rows.chunk_by(|one, next| one.language == next.language) {
        y += LANGUAGE_GAP;
        body += &text(MARGIN, y + ROW_HEIGHT, "language", group[0].language.name());
        for row in group {
            y += ROW_HEIGHT;
            body += &text(NAMES_X, y, "", &label(*row));
            for (column, case) in CASES.into_iter().enumerate() {
                let rate = |row: &Contender| Some(results.rate(*row, case)?.median);
                let highest = rows.iter().filter_map(rate).fold(0.0, f64::max);
                if let Some(rate) = rate(row) {
                    let class = if row.is_client() { "own" } else { "bar" };
                    body += &bar(x(column), y, class, rate, highest);
                }
            }
        }
    }
    let height = y + MARGIN;
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {height}\" width=\"{WIDTH}\" height=\"{height}\" \
         role=\"img\" aria-label=\"{TITLE}\">\n\
         <style>{STYLE}</style>\n\
         <rect class=\"page\" x=\"0.5\" y=\"0.5\" width=\"{}\" height=\"{}\" rx=\"6\"/>\n{body}</svg>\n",
        WIDTH - 1.0,
        height - 1.0
    )
}

/// The names of etcd's libraries already say which server they use.
fn label(row: Contender) -> String {
    match row.system() {
        System::ZooKeeper => format!("{} (ZooKeeper)", row.name()),
        System::Fencepost | System::Etcd => row.name().to_owned(),
    }
}

/// Draws one bar with its number. The bar of the `highest` rate fills the column.
fn bar(x: f64, y: f64, class: &str, rate: f64, highest: f64) -> String {
    let length = rate / highest * (COLUMN_WIDTH - NUMBER_WIDTH);
    let length = length.round().max(1.0);
    let top = y + 2.0 - BAR_HEIGHT;
    format!(
        "<rect class=\"{class}\" x=\"{x}\" y=\"{top}\" width=\"{length}\" height=\"{BAR_HEIGHT}\" rx=\"2\"/>\n{}",
        text(x + length + 6.0, y, "", &number(rate))
    )
}

fn text(x: f64, y: f64, class: &str, text: &str) -> String {
    format!("<text class=\"{class}\" x=\"{x}\" y=\"{y}\">{text}</text>\n")
}
