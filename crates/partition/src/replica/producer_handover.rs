//! Gives a follower with an empty log the producers and message ids before its first record. No batch tells it about
//! them. The state travels with the first batches, so the follower has it before it has any record.

use bytes::Bytes;
use liftbridge_commitlog::{AppendError, LogError};
use liftbridge_replication::{Body, Message};
use liftbridge_types::BrokerId;

use crate::replica::following::Following;
use crate::replica::leading::Leading;

/// The most bytes of producers, and of ids, in one message. The oldest ones are left out.
const STATE_BYTES_MAX: usize = 16 * 1024 * 1024;

impl Leading<'_> {
    /// Notes whether a follower's message says that its log is empty.
    pub(super) fn note_empty_follower(&mut self, from: &BrokerId, message: &Message) {
        if let Body::Position { tail, .. } = &message.body
            && tail.begins_anew()
        {
            // Another position does not cancel the note: it may be an older message that arrives late.
            let (note, start) = ((from.clone(), tail.end), self.open.log.log_start());
            self.open.empty_followers.retain(|known| *known != note && known.1 >= start);
            self.open.empty_followers.push(note);
        }
    }

    /// Adds the state to a message that continues the empty log of a follower.
    pub(super) fn attach_producers(&mut self, to: &BrokerId, message: &mut Message) -> Result<(), LogError> {
        if let Body::Append { previous, producers, .. } = &mut message.body
            && self.open.empty_followers.iter().any(|(id, end)| id == to && *end == previous.end)
        {
            let open = &mut *self.open;
            let held = open.producers.load(&open.log, &mut open.damaged)?;
            *producers = Some(Bytes::from(held.with(|state| state.encode_before(previous.end, STATE_BYTES_MAX))));
        }
        Ok(())
    }
}

impl Following<'_> {
    /// Whether the message would continue this empty log without the state. That happens if a trim has emptied the log
    /// after the leader sent it. A leader from before the level of producers has no state to send.
    pub(super) fn lacks_producers(&self, message: &Message) -> bool {
        let Body::Append { previous, producers: None, .. } = &message.body else { return false };
        message.leader_epoch == self.follower.leader_epoch()
            && previous.end == self.open.log.log_end()
            && self.follower.tail().begins_anew()
            && self.open.context.server.agreed_producers.read().compares_ids
    }

    /// Takes the state in a message of the leader, if this log is empty and ends where the state does.
    pub(super) fn take_producers(&mut self, message: &Message) -> Result<(), AppendError> {
        let open = &mut *self.open;
        match &message.body {
            Body::Append { previous, producers: Some(state), .. }
                if message.leader_epoch == self.follower.leader_epoch()
                    && (open.log.log_start(), open.log.log_end()) == (previous.end, previous.end) =>
            {
                open.producers.install(&mut open.log, state)
            }
            _ => Ok(()),
        }
    }
}
