//! Reading a partition: the request ([`Subscribe`]), the messages ([`ReceivedMessage`]) and the stream of them
//! ([`Subscription`]). A subscription keeps its position and continues at another server when it loses its own.

mod all_partitions;
mod batch_call;
mod batch_reader;
mod handshake;
mod message_call;
mod process_span;
mod reading;
mod received_message;
mod request;
mod subscription;
mod unpacking;

pub use all_partitions::StreamSubscription;
pub use batch_reader::BatchReader;
pub use received_message::ReceivedMessage;
pub use request::{Start, Stop, Subscribe};
pub use subscription::Subscription;
pub(crate) use unpacking::Envelope;

use crate::client::Client;
use crate::error::SubscribeError;
use crate::retry::RetryFor;

impl Client {
    /// Starts to read a partition. Returns when the server has confirmed the subscription. A [`Start::NewOnly`]
    /// subscription gets everything that is published after that.
    ///
    /// # Errors
    /// When there is no such stream or partition, it has no leader, or the server refuses.
    pub async fn subscribe(&self, subscribe: Subscribe) -> Result<Subscription, SubscribeError> {
        Subscription::begin(self.router().clone(), subscribe, RetryFor::Full).await
    }

    /// Reads a partition in whole batches. This is faster than [`Client::subscribe`], because no message gets memory
    /// of its own. There is no reverse order.
    ///
    /// # Errors
    /// As [`Client::subscribe`].
    pub async fn read(&self, subscribe: Subscribe) -> Result<BatchReader, SubscribeError> {
        BatchReader::begin(self.router().clone(), subscribe).await
    }
}

#[cfg(test)]
mod tests;
