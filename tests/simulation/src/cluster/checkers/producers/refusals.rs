//! Rule: a message is in no log if it was refused each time it was sent. And a server does not say of a committed
//! message that the log lacks it.

use std::collections::BTreeMap;

use liftbridge_broker::PublishError;

use super::{Mark, Record, Records, Sent};
use crate::cluster::checkers::Verdict;
use crate::cluster::parcel::{Parcel, Receipt, number_of};
use crate::read_back::Seen;

/// All messages of parcels.
#[derive(Debug, Default)]
pub(in crate::cluster) struct SentMessages {
    messages: BTreeMap<u64, Sent>,
    /// For each parcel, the number of its requests that may have stored it.
    chances: BTreeMap<u64, u32>,
}

impl SentMessages {
    /// Notes a request.
    pub(in crate::cluster) fn on_sent(&mut self, parcel: &Parcel) {
        let (first, count) = (parcel.number(), parcel.count().into());
        for ((_, id), index) in parcel.messages.iter().zip(0..) {
            let stamp = parcel.stamp.map(|stamp| stamp.plus(index));
            let mark =
                stamp.map(|stamp| Mark { producer: stamp.producer, epoch: stamp.epoch, sequence: stamp.sequence });
            let number = first + u64::from(index);
            self.messages.insert(number, Sent { number, mark, id: *id, index: index.into(), count });
        }
        *self.chances.entry(first).or_default() += 1;
    }

    /// Notes the answer to a request.
    pub(in crate::cluster) fn on_answer(&mut self, parcel: &Parcel, receipt: &Receipt) {
        let may_have_stored = match receipt {
            Ok((_, duplicate)) => duplicate.is_none(),
            Err(error) => error.may_be_stored(),
        };
        *self.chances.entry(parcel.number()).or_default() -= u32::from(!may_have_stored);
    }

    /// Whether a request may have stored the parcel that begins with this message.
    pub(in crate::cluster) fn may_be_stored(&self, number: u64) -> bool {
        self.chances.get(&number).is_some_and(|chances| *chances > 0)
    }

    /// A record with all that is known of its message.
    pub(in crate::cluster) fn record(&self, seen: &Seen) -> Record {
        let number = number_of(&seen.value).unwrap_or_default();
        let plain = Sent { number, mark: None, id: None, index: 0, count: 1 };
        Record { sent: self.messages.get(&number).copied().unwrap_or(plain), time: seen.time }
    }

    /// Checks that a log has no refused message.
    pub(in crate::cluster) fn check_refused(&self, records: &Records) -> Verdict {
        let is_refused = |sent: Sent| self.chances.get(&(sent.number - sent.index)) == Some(&0);
        match records.iter().find(|(_, record)| is_refused(record.sent)) {
            Some((offset, record)) => {
                Err(format!("{offset} holds a message that no request stored: {:?}", record.sent))
            }
            None => Ok(()),
        }
    }
}

/// Checks the refusal of a message that the same server has shown as committed. Its producer would give the message
/// a new stamp after these answers.
pub(in crate::cluster) fn check_denial(number: u64, refusal: &PublishError) -> Verdict {
    match refusal {
        PublishError::OutOfSequence { .. } | PublishError::UnknownProducer | PublishError::PartlyStored => {
            Err(format!("message {number} is committed, and its repetition is refused: {refusal}"))
        }
        _ => Ok(()),
    }
}
