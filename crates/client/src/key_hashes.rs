//! Sets the key hash of a stream, and checks its stored keys against it.

use liftbridge_proto::v1 as wire_v1;
use liftbridge_types::{KeyHash, TopicConfigs};

use crate::client::Client;
use crate::cluster::OperationsClient;
use crate::error::CallError;
use crate::schemas::CheckChanges;

impl Client {
    /// Sets how the keys of a stream choose their partitions. Stored messages stay where they are. Other clients follow
    /// within five seconds, but a [`StreamProducer`](crate::StreamProducer) keeps the hash that it was built with.
    ///
    /// # Errors
    /// When there is no such stream, the cluster is below feature level 26, or no broker answers.
    pub async fn set_key_hash(&self, name: &str, hash: KeyHash) -> Result<(), CallError> {
        let configs = TopicConfigs::from_iter([(KeyHash::CONFIG.to_owned(), hash.name().to_owned())]);
        self.set_check(wire_v1::set_check_request::Stream::Name(name.to_owned()), CheckChanges::of_configs(&configs))
            .await?;
        self.router().cache().forget_stream(name);
        Ok(())
    }

    /// Says what is wrong if the newest keys of a stream are not where its [`KeyHash`] puts them. A
    /// message [by key](crate::Outgoing::by_key) may then miss the partition that has the older ones of its key.
    ///
    /// # Errors
    /// When no broker answers. An older server answers with [`Unimplemented`](tonic::Code::Unimplemented).
    pub async fn check_keys(&self, stream: &str) -> Result<Option<String>, CallError> {
        let request = wire_v1::CheckKeysRequest { stream: stream.to_owned() };
        let call = |mut it: OperationsClient, request| async move { it.check_keys(request).await };
        self.router().call_any(request, call).await.map(|(checked, _)| checked.warning)
    }
}
