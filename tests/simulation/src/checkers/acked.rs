//! Rule: a message that was acknowledged under `ALL` is never lost, never changed, and never at another offset.

use std::collections::BTreeMap;

use liftbridge_types::{AckPolicy, Offset};

use super::Verdict;
use crate::model::Model;

/// All messages that were acknowledged under `ALL` and must not be lost.
#[derive(Debug, Default)]
pub(crate) struct AckedMessages {
    values: BTreeMap<Offset, Vec<u8>>,
}

impl AckedMessages {
    /// Notes an acknowledgement. Under `ALL`, the message must be durable.
    pub(crate) fn on_ack(&mut self, policy: AckPolicy, offset: Offset, value: &[u8], durable_end: Offset) -> Verdict {
        if policy != AckPolicy::All {
            return Ok(());
        }
        if offset >= durable_end {
            return Err(format!(
                "offset {offset} is acknowledged under ALL, durable is what lies before {durable_end}"
            ));
        }
        match self.values.insert(offset, value.to_vec()) {
            None => Ok(()),
            Some(_) => Err(format!("offset {offset} is acknowledged under ALL a second time")),
        }
    }

    /// Compares with the log's contents. Call it after every change but an append.
    pub(crate) fn check(&self, model: &Model) -> Verdict {
        for (offset, value) in self.values.range(model.start..) {
            match model.get(*offset).or_else(|| model.replaced(*offset)) {
                None => return Err(format!("offset {offset} was acknowledged under ALL and is lost")),
                Some(kept) if kept.value != *value => {
                    return Err(format!("offset {offset} was acknowledged under ALL and holds another message now"));
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Forgets all messages: the machine has crashed, and the sync policy promises nothing for that.
    pub(crate) fn forget(&mut self) {
        self.values.clear();
    }

    /// The number of messages.
    pub(crate) fn len(&self) -> usize {
        self.values.len()
    }
}
