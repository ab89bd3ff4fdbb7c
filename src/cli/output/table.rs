//! Tables for people. Their columns are as wide as the longest cell, so typical tables fit into 80 columns.

#[derive(Debug, Clone, Copy)]
pub(crate) enum Align {
    Left,
    Right,
}

/// The alignment and the width of each column.
pub(crate) struct Columns<const N: usize>([(Align, usize); N]);

impl<const N: usize> Columns<N> {
    /// Makes each column as wide as its longest cell in `rows`.
    pub(crate) fn fit(align: [Align; N], rows: &[[String; N]]) -> Self {
        let width = |column: usize| {
            let cells = rows.iter().map(|row| row[column].chars().count());
            cells.max().unwrap_or(0)
        };
        Self(std::array::from_fn(|column| (align[column], width(column))))
    }

    /// Formats a row. A cell that is longer than its column shifts the rest of the row, and is never cut.
    pub(crate) fn row(&self, cells: &[String; N]) -> String {
        let padded = self.0.iter().zip(cells).map(|(column, cell)| match column {
            (Align::Left, width) => format!("{cell:<width$}"),
            (Align::Right, width) => format!("{cell:>width$}"),
        });
        let row: Vec<_> = padded.collect();
        row.join("  ").trim_end().to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_fit_their_cells() {
        let row = |cells: [&str; 3]| cells.map(str::to_owned);
        let rows = [row(["NAME", "SIZE", "NOTE"]), row(["ab", "12345", ""])];
        let columns = Columns::fit([Align::Left, Align::Right, Align::Left], &rows);
        assert_eq!(columns.row(&rows[0]), "NAME   SIZE  NOTE");
        assert_eq!(columns.row(&rows[1]), "ab    12345");
        let long = row(["longer", "1", "x"]);
        assert_eq!(columns.row(&long), "longer      1  x");
    }
}
