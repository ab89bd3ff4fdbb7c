//! Summarizes the rounds of a measurement.

use super::number::number;

/// The median and the range of some values.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Summary {
    pub(crate) median: f64,
    min: f64,
    max: f64,
}

impl Summary {
    /// Returns `None` without values.
    pub(crate) fn of(mut values: Vec<f64>) -> Option<Self> {
        values.sort_unstable_by(f64::total_cmp);
        let middle = values.len() / 2;
        Some(Self {
            min: *values.first()?,
            max: *values.last()?,
            median: match values.len() % 2 {
                0 => (values[middle - 1] + values[middle]) / 2.0,
                _ => values[middle],
            },
        })
    }

    /// Formats it as Markdown.
    pub(crate) fn with_range(self) -> String {
        let [median, min, max] = [self.median, self.min, self.max].map(number);
        format!("**{median}** ({min} to {max})")
    }
}
