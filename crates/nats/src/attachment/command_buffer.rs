//! What this server sends to a NATS server over the connection for messages, and which answer belongs to what.
//!
//! A NATS server works in order and confirms only PINGs. So each PONG tells that everything before its PING is
//! done.

use std::collections::VecDeque;
use std::io;

use bytes::BytesMut;
use thiserror::Error;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};

use super::server_line::Malformed;

/// How many PINGs a server may leave unanswered. If it does not answer the next one either, the connection is given
/// up.
const UNANSWERED_MAX: u32 = 2;

/// Why a connection is over.
#[derive(Debug, Error)]
pub(super) enum Lost {
    #[error("the connection broke")]
    Closed,
    #[error("the connection broke: {0}")]
    Broken(#[from] io::Error),
    #[error("the NATS server does not answer")]
    Silent,
    #[error(transparent)]
    Malformed(#[from] Malformed),
}

/// The server's answer to one subscription.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Answered {
    /// The number of the subscription.
    pub(super) subscription: u64,
    /// The reason for a refusal; `None` = the server has made the subscription.
    pub(super) refusal: Option<String>,
}

/// The lines that wait to be sent to a server, and the PINGs it has answered.
#[derive(Debug, Default)]
pub(super) struct CommandBuffer {
    words: BytesMut,
    is_unflushed: bool,
    pings: u64,
    pongs: u64,
    /// Subscriptions without an answer, each with the number of the PING that follows it.
    asked: VecDeque<(u64, u64)>,
    /// The first error since the latest PONG.
    refusal: Option<String>,
    /// The number of the PONG that confirms all subscriptions; `None` = none is awaited.
    confirmation: Option<u64>,
    /// The number of PINGs from the timer since the server was last heard.
    unheard_ticks: u32,
}

impl CommandBuffer {
    /// Makes a subscription with this line. A PING follows it, because an error does not say which operation it
    /// belongs to.
    pub(super) fn subscribe(&mut self, line: &str, subscription: u64) {
        self.words.extend_from_slice(line.as_bytes());
        self.ping();
        self.asked.push_back((subscription, self.pings));
    }

    /// Ends a subscription.
    pub(super) fn unsubscribe(&mut self, subscription: u64) {
        self.words.extend_from_slice(format!("UNSUB {subscription}\r\n").as_bytes());
    }

    /// Answers a PING.
    pub(super) fn pong(&mut self) {
        self.words.extend_from_slice(b"PONG\r\n");
    }

    /// Asks the server to confirm everything before this call, by one more PING.
    pub(super) fn ask(&mut self) {
        self.ping();
        self.confirmation = Some(self.pings);
    }

    fn ping(&mut self) {
        self.words.extend_from_slice(b"PING\r\n");
        self.pings += 1;
    }

    /// Notes that the server has sent something.
    pub(super) fn on_heard(&mut self) {
        self.unheard_ticks = 0;
    }

    /// Notes an error from the server. Returns whether it can be the answer to the oldest subscription that has
    /// none.
    pub(super) fn on_refusal(&mut self, reason: &str) -> bool {
        let is_expected = !self.asked.is_empty() && self.refusal.is_none();
        if is_expected {
            self.refusal = Some(reason.to_owned());
        }
        is_expected
    }

    /// Notes a PONG. Returns the answer to a subscription, if the PONG belongs to one.
    pub(super) fn on_pong(&mut self) -> Option<Answered> {
        self.pongs += 1;
        let refusal = self.refusal.take();
        let (subscription, _) = self.asked.pop_front_if(|(_, ping)| *ping <= self.pongs)?;
        Some(Answered { subscription, refusal })
    }

    /// Whether the server has confirmed all subscriptions since the last call.
    pub(super) fn is_confirmed(&mut self) -> bool {
        self.confirmation.take_if(|confirmation| self.pongs >= *confirmation).is_some()
    }

    /// Called by the timer. Returns whether the server was heard since the last call, or an error if it was silent
    /// for too long.
    pub(super) fn on_tick(&mut self) -> Result<bool, Lost> {
        if self.unheard_ticks > UNANSWERED_MAX {
            return Err(Lost::Silent);
        }
        self.unheard_ticks += 1;
        self.ping();
        Ok(self.unheard_ticks == 1)
    }

    pub(super) fn has_words(&self) -> bool {
        !self.words.is_empty() || self.is_unflushed
    }

    /// Sends a part of the waiting lines. Cancel safe.
    pub(super) async fn say(&mut self, writer: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        if self.words.is_empty() {
            writer.flush().await?;
            self.is_unflushed = false;
        } else {
            writer.write_buf(&mut self.words).await?;
            self.is_unflushed = true;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_about_the_subscription_that_is_answered_next() {
        let mut commands = CommandBuffer::default();
        assert!(!commands.on_refusal("not requested"));
        commands.on_tick().unwrap();
        for subscription in [7, 8, 9] {
            commands.subscribe("SUB a\r\n", subscription);
        }
        commands.ask();
        assert_eq!(commands.on_pong(), None, "the answer to the tick");
        assert_eq!(commands.on_pong(), Some(Answered { subscription: 7, refusal: None }));
        assert!(commands.on_refusal("no") && !commands.on_refusal("no to something else") && !commands.is_confirmed());
        assert_eq!(commands.on_pong(), Some(Answered { subscription: 8, refusal: Some("no".to_owned()) }));
        assert_eq!(commands.on_pong(), Some(Answered { subscription: 9, refusal: None }));
        assert_eq!((commands.on_pong(), commands.is_confirmed(), commands.is_confirmed()), (None, true, false));
    }
}
