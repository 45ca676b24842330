//! The numbers by which a partition recognises a message that an idempotent producer sends again.

use std::fmt;

use thiserror::Error;

/// The number of different sequences. It is that of Kafka, whose clients use the same numbers.
const SEQUENCE_COUNT: u32 = 1 << 31;

/// A number of a stamp is outside its range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the producer's {field} is {value}, and the limit is {limit}")]
pub struct InvalidStamp {
    /// Which number: `id`, `epoch` or `sequence`.
    pub field: &'static str,
    /// The given value.
    pub value: u64,
    /// The largest valid value.
    pub limit: u64,
}

fn at_most(limit: u64, field: &'static str, value: u64) -> Result<(), InvalidStamp> {
    if value <= limit { Ok(()) } else { Err(InvalidStamp { field, value, limit }) }
}

/// Identifies an idempotent producer. Servers give the ids out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProducerId(u64);

impl ProducerId {
    /// The id with this number.
    ///
    /// # Errors
    /// When the number does not fit into a signed 64-bit integer.
    pub fn new(number: u64) -> Result<Self, InvalidStamp> {
        at_most(i64::MAX.unsigned_abs(), "id", number).map(|()| Self(number))
    }

    /// The id that has the lowest 62 bits of this number.
    pub const fn wrapping(number: u64) -> Self {
        Self(number % (1 << 62))
    }

    /// The id in a stored batch. Unlike [`Self::new`], it takes those of merges, which no client can name.
    pub const fn stored(number: u64) -> Self {
        Self(number)
    }

    /// Whether its messages were merged from another cluster. Such an id has the highest bit.
    pub const fn is_merge(self) -> bool {
        self.0 > i64::MAX.unsigned_abs()
    }

    /// The number itself.
    pub const fn get(self) -> u64 {
        self.0
    }
}

/// Counts the processes that have used one producer id. A partition refuses all but the latest one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProducerEpoch(u16);

impl ProducerEpoch {
    /// The last epoch of an id. Kafka's field is a signed 16-bit integer, whose largest value is reserved.
    pub const MAX: Self = Self(32_766);

    /// The epoch with this number.
    ///
    /// # Errors
    /// When the number is above [`ProducerEpoch::MAX`].
    pub fn new(number: u32) -> Result<Self, InvalidStamp> {
        at_most(Self::MAX.0.into(), "epoch", number.into())?;
        Ok(u16::try_from(number).map_or(Self::MAX, Self))
    }

    /// The number itself.
    pub const fn get(self) -> u16 {
        self.0
    }

    /// The epoch after this one. `None` after the last one.
    pub fn next(self) -> Option<Self> {
        (self < Self::MAX).then(|| Self(self.0 + 1))
    }
}

/// The number of a producer's message in one partition: 0 to 2,147,483,647, and then 0 again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Sequence(u32);

impl Sequence {
    /// The sequence with which a producer usually begins.
    pub const ZERO: Self = Self(0);

    /// The sequence with this number.
    ///
    /// # Errors
    /// When the number has more than 31 bits.
    pub fn new(number: u32) -> Result<Self, InvalidStamp> {
        at_most(u64::from(SEQUENCE_COUNT - 1), "sequence", number.into()).map(|()| Self(number))
    }

    /// The sequence that has the lowest 31 bits of this number.
    #[expect(clippy::cast_possible_truncation, reason = "the remainder has 31 bits")]
    pub const fn wrapping(number: u64) -> Self {
        Self((number % SEQUENCE_COUNT as u64) as u32)
    }

    /// The number itself.
    pub const fn get(self) -> u32 {
        self.0
    }

    /// The sequence `count` messages later.
    #[must_use]
    pub const fn plus(self, count: u32) -> Self {
        Self(self.0.wrapping_add(count) % SEQUENCE_COUNT)
    }

    /// The sequence right before this one.
    #[must_use]
    pub const fn previous(self) -> Self {
        self.plus(SEQUENCE_COUNT - 1)
    }

    /// How many messages after `earlier` this one comes.
    pub const fn since(self, earlier: Self) -> u32 {
        self.0.wrapping_sub(earlier.0) % SEQUENCE_COUNT
    }

    /// Whether this comes later than `other`. Sequences form a circle, and the half that lies ahead counts as later.
    pub const fn is_after(self, other: Self) -> bool {
        self.0 != other.0 && self.since(other) < SEQUENCE_COUNT / 2
    }
}

macro_rules! shown_as_number {
    ($($name:ident),*) => {$(
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    )*};
}

shown_as_number!(ProducerId, ProducerEpoch, Sequence);

/// The producer of a message, and the place of the message among that producer's messages in its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The producer.
    pub producer: ProducerId,
    /// The producer's epoch.
    pub epoch: ProducerEpoch,
    /// The number of this message.
    pub sequence: Sequence,
    /// The message that this one has to follow in the partition. `None` = it is the first one of this epoch there.
    pub after: Option<Sequence>,
}

impl Stamp {
    /// The stamp of a producer that leaves out no number: each message follows the one before, and 0 is the first.
    pub fn new(producer: ProducerId, epoch: ProducerEpoch, sequence: Sequence) -> Self {
        Self { producer, epoch, sequence, after: (sequence != Sequence::ZERO).then(|| sequence.previous()) }
    }

    /// Reads the numbers of a request. `after` and `is_first` override the rule of [`Stamp::new`].
    ///
    /// # Errors
    /// When a number is outside its range.
    pub fn from_wire(
        (id, epoch, sequence): (u64, u32, u32),
        after: Option<u32>,
        is_first: bool,
    ) -> Result<Self, InvalidStamp> {
        let usual = Self::new(ProducerId::new(id)?, ProducerEpoch::new(epoch)?, Sequence::new(sequence)?);
        let after = after.map(Sequence::new).transpose()?.or(usual.after);
        Ok(Self { after: after.filter(|_| !is_first), ..usual })
    }

    /// The stamp of the message that comes `count` messages after this one, without a gap.
    #[must_use]
    pub fn plus(self, count: u32) -> Self {
        let sequence = self.sequence.plus(count);
        if count == 0 { self } else { Self { sequence, after: Some(sequence.previous()), ..self } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAST: Sequence = Sequence(SEQUENCE_COUNT - 1);

    #[test]
    fn sequences_begin_again_after_31_bits() {
        assert_eq!((LAST.plus(3), Sequence::ZERO.previous()), (Sequence(2), LAST));
        assert_eq!(Sequence(2).since(LAST), 3);
        assert!(Sequence(2).is_after(LAST) && !LAST.is_after(Sequence(2)) && !LAST.is_after(LAST));
    }

    #[test]
    fn a_request_may_name_the_message_before_or_say_that_there_is_none() {
        let after = |sequence, after, is_first| Stamp::from_wire((1, 0, sequence), after, is_first).unwrap().after;
        assert_eq!((after(0, None, false), after(9, None, false)), (None, Some(Sequence(8))));
        assert_eq!((after(9, Some(7), false), after(9, Some(7), true)), (Some(Sequence(7)), None));
    }

    #[test]
    fn numbers_outside_their_ranges_are_refused() {
        let error = |numbers, after| Stamp::from_wire(numbers, after, false).unwrap_err().to_string();
        assert_eq!(error((1, 32_767, 0), None), "the producer's epoch is 32767, and the limit is 32766");
        assert!(error((u64::MAX, 0, 0), None).contains("id"));
        assert!(error((1, 0, 1 << 31), None).contains("sequence"));
        assert!(error((1, 0, 0), Some(1 << 31)).contains("sequence"));
        assert_eq!(ProducerEpoch::MAX.next(), None);
    }
}
