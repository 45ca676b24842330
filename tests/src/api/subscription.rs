//! A running subscription: the handshake, and reading to the end.

use tonic::{Code, Status, Streaming};

use super::{Client, wire};
use crate::server::{next_check, within};

/// A subscription after its handshake.
#[derive(Debug)]
pub struct Subscription {
    messages: Streaming<wire::Message>,
}

/// Subscribes and reads the handshake: an empty message that comes before all others.
pub async fn open(client: &mut Client, request: wire::SubscribeRequest) -> Result<Subscription, Status> {
    let mut messages = within("an answer to subscribe", client.subscribe(request)).await?.into_inner();
    let handshake = within("the handshake", messages.message()).await?;
    assert_eq!(handshake, Some(wire::Message::default()), "a subscription begins with an empty message");
    Ok(Subscription { messages })
}

impl Subscription {
    /// The next message, or the reason why there is none.
    pub async fn next(&mut self) -> Result<wire::Message, Status> {
        match within("a message", self.messages.message()).await? {
            Some(message) => Ok(message),
            None => Err(Status::ok("the server ended the subscription")),
        }
    }

    /// The next `count` messages.
    pub async fn take(&mut self, count: usize) -> Vec<wire::Message> {
        let mut messages = Vec::with_capacity(count);
        while messages.len() < count {
            messages.push(self.next().await.expect("more messages"));
        }
        messages
    }

    /// All messages up to the end, and the status at the end.
    pub async fn to_end(mut self) -> (Vec<wire::Message>, Status) {
        let mut messages = Vec::new();
        loop {
            match self.next().await {
                Ok(message) => messages.push(message),
                Err(end) => return (messages, end),
            }
        }
    }
}

/// All committed messages of a partition, from the earliest; none if it is empty.
pub async fn read_committed(client: &mut Client, stream: &str, partition: i32) -> Vec<wire::Message> {
    // A new leader may learn of its election a moment later than the other servers.
    let opened = async {
        loop {
            match open(client, super::subscribe(stream, partition)).await {
                Err(refusal) if refusal.code() == Code::FailedPrecondition => next_check().await,
                opened => return opened,
            }
        }
    };
    match within("a leader that takes subscriptions", opened).await {
        Ok(subscription) => {
            let (messages, end) = subscription.to_end().await;
            assert_eq!((end.code(), end.message()), (Code::ResourceExhausted, "Stop offset reached"));
            messages
        }
        Err(refusal) => {
            assert_eq!((refusal.code(), refusal.message()), (Code::ResourceExhausted, "Stream is empty"));
            Vec::new()
        }
    }
}

/// The values of messages as text.
pub fn values(messages: &[wire::Message]) -> Vec<String> {
    messages.iter().map(|message| String::from_utf8_lossy(&message.value).into_owned()).collect()
}
