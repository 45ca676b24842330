//! The columns of messages that are printed as they arrive. A column grows with its widest text and never shrinks.

use unicode_width::UnicodeWidthStr;

/// Keys up to this width are aligned in a column. A longer key only shifts the rest of its own line, because a wider
/// column would be mostly blank in the other lines.
const KEY_WIDTH_MAX: usize = 64;

/// The columns whose width depends on their texts.
#[derive(Debug)]
pub(crate) struct MessageColumns {
    pub(crate) partition: Column,
    pub(crate) offset: Column,
    pub(crate) key: Column,
}

impl Default for MessageColumns {
    fn default() -> Self {
        let column = |width| Column { width, width_max: usize::MAX };
        Self { partition: column(3), offset: column(8), key: Column { width: 8, width_max: KEY_WIDTH_MAX } }
    }
}

/// The width of one column, in terminal cells. A Chinese character takes two cells.
#[derive(Debug)]
pub(crate) struct Column {
    width: usize,
    width_max: usize,
}

impl Column {
    /// Widens the column so that this text fits.
    pub(crate) fn make_room(&mut self, text: &str) {
        let width = text.width();
        if width <= self.width_max {
            self.width = self.width.max(width);
        }
    }

    /// The text, filled up with blanks to the start of the next column.
    pub(crate) fn fill(&mut self, mut text: String) -> String {
        self.make_room(&text);
        let blanks = self.width.saturating_sub(text.width());
        text.extend(std::iter::repeat_n(' ', blanks));
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_column_grows_with_its_texts_by_the_room_that_these_take() {
        let mut key = MessageColumns::default().key;
        let mut widths = |text: &str| key.fill(text.to_owned()).width();
        assert_eq!(["k", "客户-000001", "k", "é"].map(&mut widths), [8, 11, 11, 11]);
        assert_eq!([&"k".repeat(KEY_WIDTH_MAX + 1), "k"].map(&mut widths), [KEY_WIDTH_MAX + 1, 11]);
    }
}
