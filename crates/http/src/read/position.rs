//! The text `next`, which a client sends back to go on reading. The server keeps nothing about its readers.

use std::io::Write as _;

use liftbridge_types::{Offset, Timestamp};

/// The most partitions of one read. Their position must fit the head of a request.
pub(super) const PARTITIONS_MAX: u32 = 1024;

/// The next offsets in consecutive partitions of one stream.
///
/// Its text is `s` and hexadecimal numbers with dots between them: the time, the first partition, the offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// When the stream was created. It tells the stream from an earlier one of the same name.
    pub(super) created_at: Timestamp,
    pub(crate) first_partition: u32,
    pub(crate) offsets: Vec<Offset>,
}

impl Position {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.strip_prefix('s')?.split('.').map(|digits| u64::from_str_radix(digits, 16).ok());
        let created_at = Timestamp::from_nanos(numbers.next()??.cast_signed());
        let first_partition = numbers.next()??.try_into().ok()?;
        let offset = |number: Option<u64>| number.filter(|number| i64::try_from(*number).is_ok()).map(Offset::new);
        let offsets: Vec<Offset> = numbers.map(offset).collect::<Option<_>>()?;
        (!offsets.is_empty()).then_some(Self { created_at, first_partition, offsets })
    }

    /// The text needs no escapes in a URL or in JSON.
    pub(crate) fn write(&self, text: &mut Vec<u8>) {
        let written = write!(text, "s{:x}.{:x}", self.created_at.as_nanos(), self.first_partition);
        let written =
            self.offsets.iter().fold(written, |before, offset| before.and(write!(text, ".{:x}", offset.get())));
        written.expect("writing to memory cannot fail");
    }

    /// The next offset of a partition, if the position has it.
    pub(super) fn of(&self, partition: u32) -> Option<Offset> {
        self.offsets.get(partition.checked_sub(self.first_partition)? as usize).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Clients keep these texts, so later versions must read them.
    #[test]
    fn the_text_of_a_position_stays_the_same() {
        let offsets = vec![Offset::new(0), Offset::new(255)];
        let position = Position { created_at: Timestamp::from_nanos(0x17ab), first_partition: 2, offsets };
        let mut text = Vec::new();
        position.write(&mut text);
        assert_eq!(text, b"s17ab.2.0.ff");
        assert_eq!(
            [1, 2, 3, 4].map(|partition| position.of(partition).map(Offset::get)),
            [None, Some(0), Some(255), None]
        );
        assert_eq!(Position::parse("s17ab.2.0.ff"), Some(position));
        assert_eq!(["s1.0", "s1.0.", "1.0.0", "s1.0.8000000000000000"].map(Position::parse), [None, None, None, None]);
    }
}
