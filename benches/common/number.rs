//! Numbers for tables and the chart.

/// Formats a number with at least two digits, and with commas between thousands.
pub(crate) fn number(value: f64) -> String {
    let decimals = match value {
        _ if value < 1.0 => 2,
        _ if value < 10.0 => 1,
        _ => 0,
    };
    let digits = format!("{value:.decimals$}");
    if value < 1_000.0 {
        return digits;
    }
    let groups: Vec<_> = digits
        .as_bytes()
        .rchunks(3)
        .rev()
        .map(String::from_utf8_lossy)
        .collect();
    groups.join(",")
}
