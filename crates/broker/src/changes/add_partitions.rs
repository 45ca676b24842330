//! Gives a stream more partitions.

use std::sync::Arc;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft as metadata;
use liftbridge_metadata_raft::{Command, KAFKA_LEVEL, Rejection};
use liftbridge_types::StreamName;

use crate::broker::StreamCalls;
use crate::errors::AddPartitionsError;
use crate::requests::AddPartitions;
use crate::streams::Inflow;

impl StreamCalls<'_> {
    /// The request to give a stream this many partitions, with the subjects that the new ones will listen on.
    pub fn request_partitions(self, name: String, partitions: u32) -> AddPartitions {
        let stream = self.broker.agreed(&name);
        let stream_id = stream.as_ref().map(|stream| stream.id);
        let stream = stream.filter(|stream| stream.overrides.topic_configs.listens());
        let listening = stream.map(|it| (it.subject.clone(), u32::try_from(it.partitions.len()).unwrap_or(u32::MAX)));
        AddPartitions { name, partitions, stream_id, listening }
    }

    /// Waits a moment for a stream that is not known here. A client may just have created it on another server.
    #[boxed]
    pub async fn hear_of_stream(self, name: &str) {
        self.node.replicas.hear_of_stream(name).await;
    }

    /// The streams that take messages from their subjects, by name.
    pub fn listening_streams(self, _request: &Authorized<()>) -> Vec<Arc<metadata::Stream>> {
        let mut streams = self.node.member.metadata.streams().1;
        streams.retain(|it| it.overrides.topic_configs.listens() && !self.broker.is_servers_stream(it.name.as_str()));
        streams
    }

    /// Adds partitions. Returns when they take publishes.
    ///
    /// # Errors
    /// See [`AddPartitionsError`].
    #[boxed]
    pub async fn add_partitions(self, request: Authorized<AddPartitions>) -> Result<(), AddPartitionsError> {
        let AddPartitions { name, partitions, stream_id, .. } = request.into_request();
        if self.broker.is_servers_stream(&name) {
            return Err(AddPartitionsError::Reserved);
        }
        let name = StreamName::new(&name).map_err(|_| AddPartitionsError::NotFound)?;
        self.broker.check_level(KAFKA_LEVEL)?;
        if let Some(place) = self.node.replicas.host.full_disk() {
            return Err(AddPartitionsError::DiskFull { place });
        }
        // The gate has not seen the subject of a stream that was created since.
        let stream = self.broker.agreed(name.as_str()).filter(|stream| Some(stream.id) == stream_id);
        if Inflow::of(&stream.ok_or(AddPartitionsError::NotFound)?.overrides.topic_configs) == Some(Inflow::Link) {
            return Err(AddPartitionsError::Mirror);
        }
        if self.broker.jetstream().stream(name.as_str()).is_some() {
            return Err(AddPartitionsError::OfJetStream);
        }
        let command = Command::AddPartitions(metadata::AddPartitions { name: name.clone(), partitions });
        self.broker.reach(command).await.map_err(|error| {
            error.translate(AddPartitionsError::Metadata, |rejection| match rejection {
                Rejection::StreamNotFound => Some(AddPartitionsError::NotFound),
                Rejection::NotMorePartitions { .. } | Rejection::TooManyPartitions { .. } => {
                    Some(AddPartitionsError::Count(rejection.clone()))
                }
                _ => None,
            })
        })?;
        self.await_in_sync(&name).await;
        self.await_external_subscribers(&name).await;
        Ok(())
    }
}
