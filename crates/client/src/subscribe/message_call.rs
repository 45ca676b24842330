//! The calls that deliver single messages, and which of them a subscription uses. It chooses again at each server.

use std::task::{Context, Poll, ready};

use futures_util::StreamExt;
use liftbridge_proto::{STARTS_AT, api as wire};
use liftbridge_types::Offset;
use tonic::{Code, Streaming};

use crate::cluster::{Address, Router};
use crate::convert;
use crate::error::SubscribeError;
use crate::limits::Limits;
use crate::subscribe::batch_call::BatchCall;
use crate::subscribe::reading::{Interruption, Polled, ReadCall};
use crate::subscribe::unpacking::Unpacking;
use crate::subscribe::{ReceivedMessage, Subscribe, handshake};

/// A running call. Both kinds deliver the same messages.
#[derive(Debug)]
pub(crate) enum MessageCall {
    /// The call `Read`. The client makes messages from its batches.
    Read(Box<Unpacking>),
    /// The call `Subscribe`.
    Subscribe { messages: Box<Streaming<wire::Message>>, moved_to: Option<Offset> },
}

impl ReadCall for MessageCall {
    type Item = ReceivedMessage;

    async fn begin(router: &Router, address: &Address, subscribe: &Subscribe) -> Result<Self, Interruption> {
        if suits_batches(subscribe, router.limits()) && router.batch_support().is_expected_at(address) {
            match BatchCall::begin(router, address, subscribe).await {
                Ok(call) => return Ok(Self::Read(Box::new(Unpacking::new(call, subscribe)?))),
                Err(Interruption::Status(status)) if status.code() == Code::Unimplemented => {
                    router.batch_support().note_missing_at(address);
                }
                Err(other) => return Err(other),
            }
        }
        let mut service = router.client(address).map_err(SubscribeError::Call)?;
        let request = router.read_request(convert::subscribe_request(subscribe));
        let (headers, mut messages, _) = service.subscribe(request).await?.into_parts();
        handshake::confirmed(&mut messages).await?;
        Ok(Self::Subscribe { messages: Box::new(messages), moved_to: handshake::offset_in(&headers, STARTS_AT) })
    }

    fn moved_to(&self) -> Option<Offset> {
        match self {
            Self::Read(_) => None,
            Self::Subscribe { moved_to, .. } => *moved_to,
        }
    }

    fn poll_item(&mut self, context: &mut Context<'_>) -> Poll<Polled<Self::Item>> {
        let message = match self {
            Self::Read(unpacking) => ready!(unpacking.poll_message(context))?,
            Self::Subscribe { messages, .. } => {
                let malformed = SubscribeError::Malformed { what: "a negative number" };
                let message = ready!(messages.poll_next_unpin(context)).transpose()?;
                message.map(|message| convert::received_message(message).ok_or(malformed)).transpose()?
            }
        };
        Poll::Ready(Ok(message.map(|message| {
            let offset = message.offset;
            (message, offset)
        })))
    }
}

/// Whether `Read` can serve this subscription. A client that has lowered its limit on answers means single messages by
/// it. An answer with many batches could exceed that limit, however small the messages are.
fn suits_batches(subscribe: &Subscribe, limits: &Limits) -> bool {
    let takes_large_answers = limits.message_bytes_max >= Limits::default().message_bytes_max;
    limits.uses_batches && takes_large_answers && !subscribe.reverse && subscribe.group.is_none()
}
