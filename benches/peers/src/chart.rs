//! The chart: a row for each lock service, and a column of bars for each number of clients.

use crate::number::number;
use crate::results::{Peer, Results, Workload};

const WIDTH: usize = 800;
const NAMES_WIDTH: usize = 196;
const MARGIN: usize = 20;
const ROW_HEIGHT: usize = 30;
const BAR_HEIGHT: usize = 14;
/// The space for a number beside the longest bar.
const NUMBER_WIDTH: usize = 66;

/// The colors follow the reader's color scheme.
const STYLE: &str = "
  text { font: 14px system-ui, -apple-system, 'Segoe UI', Roboto, 'Liberation Sans', sans-serif; fill: #1f2328 }
  .title { font-size: 16px; font-weight: 600 }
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

/// Draws the locks per second of clients with separate connections, as SVG.
pub fn draw(results: &Results) -> String {
    let workloads = results.workloads().into_iter();
    let columns: Vec<_> = workloads
        .filter(|workload| matches!(workload, Workload::OwnConnections(_)))
        .collect();
    let (clusters, single): (Vec<Peer>, Vec<Peer>) =
        lock_services(results).partition(|peer| peer.is_replicated());
    let column_width = (WIDTH - NAMES_WIDTH - 2 * MARGIN) / columns.len().max(1);
    let x = |column: usize| MARGIN + NAMES_WIDTH + column * column_width;

    let mut body = text(
        MARGIN,
        34,
        "title",
        "Locks acquired and released per second",
    );
    let scales = "each column has its own scale";
    body += &text(WIDTH - MARGIN, 34, "quiet right", scales);
    let mut y = 66;
    for (column, workload) in columns.iter().enumerate() {
        body += &text(x(column), y, "quiet", &workload.to_string());
    }
    for (group, peers) in [
        ("three servers", clusters),
        ("one server, no failover", single),
    ] {
        if peers.is_empty() {
            continue;
        }
        body += &text(MARGIN, y, "quiet", group);
        for peer in peers {
            y += ROW_HEIGHT;
            body += &text(MARGIN, y, "", peer.name());
            for (column, workload) in columns.iter().enumerate() {
                let bars = column_width - NUMBER_WIDTH;
                body += &bar(results, peer, *workload, (x(column), y), bars);
            }
        }
        y += ROW_HEIGHT + 10;
    }
    let height = y - ROW_HEIGHT + 14;
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {height}\" width=\"{WIDTH}\" height=\"{height}\" \
         role=\"img\" aria-label=\"Locks acquired and released per second\">\n\
         <style>{STYLE}</style>\n\
         <rect class=\"page\" x=\"0.5\" y=\"0.5\" width=\"{}\" height=\"{}\" rx=\"6\"/>\n{body}</svg>\n",
        WIDTH - 1,
        height - 1
    )
}

fn lock_services(results: &Results) -> impl Iterator<Item = Peer> {
    let peers = results.versions.keys().copied();
    peers.filter(|peer| *peer != Peer::Empty)
}

/// Draws one bar with its number. The longest bar of a column has the length `longest`.
fn bar(
    results: &Results,
    peer: Peer,
    workload: Workload,
    (x, y): (usize, usize),
    longest: usize,
) -> String {
    let rate = |peer| results.summary(peer, workload, |sample| sample.pairs_per_second);
    let Some(own) = rate(peer) else {
        return String::new();
    };
    let rates = lock_services(results).filter_map(rate);
    let highest = rates.map(|rate| rate.median).fold(0.0, f64::max);
    let length = (own.median / highest * longest as f64).max(1.0);
    let class = if peer.is_fencepost() { "own" } else { "bar" };
    let top = y + 3 - BAR_HEIGHT;
    format!(
        "<rect class=\"{class}\" x=\"{x}\" y=\"{top}\" width=\"{length:.1}\" height=\"{BAR_HEIGHT}\" rx=\"2\"/>\n{}",
        text(x + length as usize + 6, y, "", &number(own.median))
    )
}

fn text(x: usize, y: usize, class: &str, text: &str) -> String {
    format!("<text class=\"{class}\" x=\"{x}\" y=\"{y}\">{text}</text>\n")
}
