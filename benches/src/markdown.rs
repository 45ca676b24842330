//! Tables and numbers for people. The tables can be pasted into a document.

use std::fmt;

/// Writes a table. The first column is text, the others are aligned to the right.
pub(crate) fn write_table<const N: usize>(
    f: &mut fmt::Formatter<'_>,
    head: [&str; N],
    rows: &[[String; N]],
) -> fmt::Result {
    let width = |column: usize| {
        let cells = rows.iter().map(|row| row[column].chars().count());
        cells.chain([head[column].chars().count(), 3]).max().unwrap_or(0)
    };
    let widths: [usize; N] = std::array::from_fn(width);
    let rule = std::array::from_fn(|column| match column {
        0 => "-".repeat(widths[0]),
        _ => format!("{}:", "-".repeat(widths[column] - 1)),
    });
    for row in [&head.map(str::to_owned), &rule].into_iter().chain(rows) {
        write!(f, "| {:<1$} |", row[0], widths[0])?;
        for (cell, width) in row.iter().zip(widths).skip(1) {
            write!(f, " {cell:>width$} |")?;
        }
        writeln!(f)?;
    }
    Ok(())
}

/// The number with three digits that count, and with commas between thousands.
pub(crate) fn figure(value: f64) -> String {
    let rounded = format!("{value:.2e}").parse().unwrap_or(value);
    let decimals = match rounded {
        large if large >= 100.0 => 0,
        middle if middle >= 10.0 => 1,
        _ => 2,
    };
    let text = format!("{rounded:.decimals$}");
    let (whole, rest) = text.split_at(text.find('.').unwrap_or(text.len()));
    let mut grouped = String::new();
    for (index, digit) in whole.chars().enumerate() {
        if index > 0 && (whole.len() - index).is_multiple_of(3) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(value: f64, expected: &str) {
        assert_eq!(figure(value), expected);
    }

    #[test]
    fn figures_have_three_digits_that_count() {
        check(1_234_567.0, "1,230,000");
        check(999_600.0, "1,000,000");
        check(431.4, "431");
        check(12.34, "12.3");
        check(1.0, "1.00");
        check(0.0, "0.00");
    }

    #[test]
    fn columns_of_a_table_have_one_width() {
        struct Shown;
        impl fmt::Display for Shown {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write_table(f, ["", "rate"], &[["a µs".to_owned(), "1,000,000".to_owned()]])
            }
        }
        let expected = "|      |      rate |\n| ---- | --------: |\n| a µs | 1,000,000 |\n";
        assert_eq!(Shown.to_string(), expected);
    }
}
