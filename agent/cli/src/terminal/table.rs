//! Text tables.

use clap::builder::styling::Style;

use super::colour::{PLAIN, paint};

/// Rows under headings, each column as wide as its widest cell.
pub struct Table {
    rows: Vec<Vec<String>>,
    /// Chooses the colour of a cell from its column and its text.
    style: fn(usize, &str) -> Style,
}

impl Table {
    pub fn new(headings: &[&str]) -> Self {
        let headings = headings.iter().map(|heading| (*heading).to_owned());
        Self {
            rows: vec![headings.collect()],
            style: |_, _| PLAIN,
        }
    }

    pub(crate) fn with_style(self, style: fn(usize, &str) -> Style) -> Self {
        Self { style, ..self }
    }

    /// An empty cell is shown as `-`, so that columns can be counted.
    pub fn row<const N: usize>(&mut self, cells: [String; N]) {
        let cells = cells.map(|cell| match cell.trim() {
            "" => "-".to_owned(),
            _ => clean(&cell),
        });
        self.rows.push(cells.into());
    }

    /// The lines, each with its line feed.
    pub fn render(&self) -> String {
        let columns = self.rows.iter().map(Vec::len).max().unwrap_or(0);
        let width = |column: usize| {
            let cells = self.rows.iter().filter_map(|row| row.get(column));
            cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
        };
        let widths: Vec<usize> = (0..columns).map(width).collect();
        let mut text = String::new();
        for row in &self.rows {
            let padded = row
                .iter()
                .zip(&widths)
                .enumerate()
                .map(|(column, (cell, width))| {
                    let padding = " ".repeat(width - cell.chars().count());
                    paint((self.style)(column, cell), cell) + &padding
                });
            text.push_str(padded.collect::<Vec<_>>().join("  ").trim_end());
            text.push('\n');
        }
        text
    }
}

/// Text from elsewhere must not contain escape sequences or start a new row.
pub(crate) fn clean(cell: &str) -> String {
    cell.chars()
        .map(|c| if c.is_control() { ' ' } else { c })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_and_control_characters_replaced() {
        let mut table = Table::new(&["NODE", "ROLE"]);
        table.row(["a".into(), "server".into()]);
        table.row(["längster".into(), String::new()]);
        table.row(["\u{1b}[2J\nx".into(), "worker".into()]);
        let expected = "NODE      ROLE\na         server\nlängster  -\n [2J x    worker\n";
        assert_eq!(table.render(), expected);
    }
}
