//! Lays out rows of text in aligned columns.

use std::fmt::Write as _;

use quorate_support::text;

/// The cell for a value that is not known.
pub(super) const UNKNOWN: &str = "-";

/// A column's heading and alignment.
#[derive(Clone, Copy)]
pub(super) enum Column {
    Left(&'static str),
    Right(&'static str),
}

/// Returns the heading and the rows as lines. Characters that a terminal would interpret are escaped.
pub(super) fn lines<const N: usize>(columns: [Column; N], rows: impl IntoIterator<Item = [String; N]>) -> Vec<String> {
    let headings = columns.map(|(Column::Left(heading) | Column::Right(heading))| heading.to_owned());
    let escape = |row: [String; N]| row.map(|cell| text::name(&cell).into_owned());
    let rows: Vec<[String; N]> = [headings].into_iter().chain(rows.into_iter().map(escape)).collect();
    let widths: [usize; N] = std::array::from_fn(|i| rows.iter().map(|row| row[i].chars().count()).max().unwrap_or(0));
    let line = |row: &[String; N]| {
        let mut line = String::new();
        for ((cell, column), width) in row.iter().zip(columns).zip(widths) {
            let padding = " ".repeat(width - cell.chars().count());
            let _ = match column {
                Column::Left(_) => write!(line, "{cell}{padding}  "),
                Column::Right(_) => write!(line, "{padding}{cell}  "),
            };
        }
        line.trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

/// Returns the cell for a value that may be unknown.
pub(super) fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| UNKNOWN.to_owned(), |value| value.to_string())
}
