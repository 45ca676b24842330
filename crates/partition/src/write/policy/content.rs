//! The rules for every message of a client, at every listener and in every encoding.
//!
//! A new check goes into [`ContentRules::check`] if the message and the stream's settings are enough to decide it at
//! once. Nothing here can wait.
//!
//! A check that must wait, for another server or for a thread, goes into the broker's `schemas/checker.rs`. That runs
//! on the server that has the client, before the partition gets the message. The broker's publishers take only its
//! `Checked` requests, so no listener can skip it. Note that `SchemaChecker::of` makes a checker only for a stream
//! with checks by schemas.

use liftbridge_commitlog::Content;
use thiserror::Error;

use super::DelayRules;
use crate::errors::PublishError;

/// What a stream asks of each message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ContentRules {
    pub(super) bytes_max: usize,
}

/// A message for which its whole batch is refused.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("message {index} of the batch: {refusal}")]
pub struct RefusedMessage {
    /// Its position in the batch, from 0.
    pub index: u32,
    /// What the message would get if it came alone.
    pub refusal: PublishError,
}

impl ContentRules {
    #[inline]
    pub(super) fn check(&self, content: Content<'_>) -> Result<(), PublishError> {
        if content.payload_bytes() > self.bytes_max {
            return Err(PublishError::TooLarge { bytes: content.payload_bytes(), limit: self.bytes_max });
        }
        Ok(())
    }

    /// Checks each message that `read` finds, and shows it to `look`. A fault that `read` finds itself comes first.
    /// Without `delays`, no message is refused for its delay.
    pub(super) fn check_each<T, E: From<RefusedMessage>>(
        &self,
        delays: Option<DelayRules>,
        mut look: impl FnMut(u32, Content<'_>),
        read: impl FnOnce(&mut dyn FnMut(u32, Content<'_>)) -> Result<T, E>,
    ) -> Result<T, E> {
        let mut first = None;
        let batch = read(&mut |index, content| {
            if first.is_none()
                && let Err(refusal) = self.check(content)
            {
                first = Some(RefusedMessage { index, refusal });
            }
            if first.is_none()
                && let Some(delays) = &delays
                && let Err(error) = delays.check(content)
            {
                first = Some(RefusedMessage { index, refusal: error.into() });
            }
            look(index, content);
        })?;
        first.map_or(Ok(batch), |refused| Err(refused.into()))
    }
}
