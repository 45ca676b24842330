//! The position of the bridge in one partition. It is stored as a committed offset in the target cluster: the offset
//! is the next one of the source, and its text has the rest.
//!
//! ```text
//! 1 TOPIC_ID [run:SOURCE_START,SOURCE_END,TARGET_START,TARGET_END] [sending:PRODUCER,SEQUENCE,COUNT,SOURCE_END]
//!   [finished]
//! ```

use std::fmt::Write as _;

use liftbridge_kafka_codec::Uuid;

use crate::progress::Run;

/// The first word of the text. Stored in clusters: never reuse a number.
const VERSION: &str = "1";
const FINISHED: &str = " finished";

/// A batch that may be in the target or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sending {
    pub(crate) producer: i64,
    pub(crate) sequence: i32,
    pub(crate) record_count: u32,
    /// The offset in the source after its last record.
    pub(crate) source_end: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    /// Everything of the source before this offset is copied, or is not to be copied.
    pub(crate) next: i64,
    /// The id of the source topic. Another topic of the same name has other records at the same offsets.
    pub(crate) topic_id: Uuid,
    /// The newest run. The offsets of groups within it can be translated after a restart. A finished mirror
    /// has all its offsets here, because the end of its log moves on with its new producers.
    pub(crate) run: Option<Run>,
    pub(crate) sending: Option<Sending>,
    /// Whether `--finish` has ended the bridge. The position stays, so that the command can be repeated.
    pub(crate) is_finished: bool,
}

impl Checkpoint {
    pub(crate) fn text(&self) -> String {
        let mut text = format!("{VERSION} {:032x}", self.topic_id.0);
        if let Some(Run { source, target }) = &self.run {
            let _ = write!(text, " run:{},{},{},{}", source.start, source.end, target.start, target.end);
        }
        if let Some(Sending { producer, sequence, record_count, source_end }) = self.sending {
            let _ = write!(text, " sending:{producer},{sequence},{record_count},{source_end}");
        }
        text + if self.is_finished { FINISHED } else { "" }
    }

    /// `None` if this version of the bridge did not write the text.
    pub(crate) fn parse(next: i64, text: &str) -> Option<Self> {
        let (text, is_finished) = text.strip_suffix(FINISHED).map_or((text, false), |rest| (rest, true));
        let mut words = text.strip_prefix(VERSION)?.strip_prefix(' ')?.split(' ');
        let topic_id = Uuid(u128::from_str_radix(words.next()?, 16).ok()?);
        let mut checkpoint = Self { next, topic_id, run: None, sending: None, is_finished };
        for word in words {
            let (name, numbers) = word.split_once(':')?;
            let numbers = numbers.split(',').map(|number| number.parse().ok().filter(|number| *number >= 0));
            let [first, second, third, fourth]: [i64; 4] = numbers.collect::<Option<Vec<_>>>()?.try_into().ok()?;
            match name {
                "run" => checkpoint.run = Some(Run { source: first..second, target: third..fourth }),
                "sending" => {
                    let (sequence, record_count) = (second.try_into().ok()?, third.try_into().ok()?);
                    checkpoint.sending = Some(Sending { producer: first, sequence, record_count, source_end: fourth });
                }
                _ => return None,
            }
        }
        Some(checkpoint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_stays_as_it_was_released() {
        let sending = Some(Sending { producer: 77, sequence: 5, record_count: 3, source_end: 24 });
        let checkpoint = Checkpoint {
            next: 20,
            topic_id: Uuid(0xab),
            run: Some(Run { source: 15..20, target: 0..5 }),
            sending,
            is_finished: true,
        };
        let text = "1 000000000000000000000000000000ab run:15,20,0,5 sending:77,5,3,24 finished";
        assert_eq!((checkpoint.text().as_str(), Checkpoint::parse(20, text)), (text, Some(checkpoint.clone())));
        for other in ["", "2 ab", "1 ab run:1,2", "1 ab later:1,2,3,4", "1 ab run:1,-2,3,4"] {
            assert_eq!(Checkpoint::parse(20, other), None, "{other}");
        }
    }
}
