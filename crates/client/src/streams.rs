//! Creating, changing and describing streams. `convert` builds the requests.

mod new_stream;
mod partitions;

use std::time::Duration;

use liftbridge_proto::api as wire;
use liftbridge_proto::v1::{self as wire_v1, AlterStreamRequest, StreamSettingsRequest};
use liftbridge_types::{
    AppliedSetting, DescribedSetting, PartitionId, SettingDefinition, SettingOverrides, StreamSetting,
};
use tonic::Code;

pub use new_stream::{NewStream, ReplicationFactor};
pub use partitions::Partitions;

use crate::client::Client;
use crate::cluster::{AdminClient, ApiClient, OperationsClient, PartitionInfo, Read};
use crate::convert;
use crate::error::{CallError, ChangeStreamError, CreateStreamError, PartitionInfoError, PartitionName, RouteError};
use crate::retry::RetryFor;

impl Client {
    /// Creates a stream. The client repeats the request while brokers are unavailable. So after an outage,
    /// [`CreateStreamError::Exists`] may mean that an earlier try has created the stream.
    ///
    /// # Errors
    /// When the name is taken, the cluster refuses, or no broker answers.
    pub async fn create_stream(&self, stream: NewStream) -> Result<(), CreateStreamError> {
        let name = stream.name.clone();
        let request = convert::create_stream_request(stream);
        let call = self
            .router()
            .call_any(request, |mut client: ApiClient, request| async move { client.create_stream(request).await });
        call.await.map(|_| ()).map_err(|error| match error.code {
            Code::AlreadyExists => CreateStreamError::Exists { name },
            _ => CreateStreamError::Call(error),
        })
    }

    /// Changes settings of a stream. Settings that are `None` in `changes` stay as they are. Settings in `unset`
    /// return to the servers' configuration.
    ///
    /// # Errors
    /// When there is no such stream, the cluster refuses, or no broker answers.
    pub async fn alter_stream(
        &self,
        name: &str,
        changes: SettingOverrides,
        unset: &[StreamSetting],
    ) -> Result<(), ChangeStreamError> {
        let settings = convert::create_stream_request(NewStream::new(name).settings(changes));
        let request = AlterStreamRequest {
            name: name.to_owned(),
            settings: Some(settings),
            unset: unset.iter().map(|setting| setting.name().to_owned()).collect(),
        };
        let call = self
            .router()
            .call_any(request, |mut admin: AdminClient, request| async move { admin.alter_stream(request).await });
        call.await.map(|_| ()).map_err(|error| change_error(name, &Partitions::All, error))
    }

    /// The replicas that HTTP and the command line give a new stream: three, or one on every server of a smaller
    /// cluster.
    ///
    /// # Errors
    /// When the client may not create the stream. An older server answers with [`Code::Unimplemented`].
    pub async fn default_replicas(&self, stream: &str) -> Result<u32, CallError> {
        let request = wire_v1::StreamDefaultsRequest { stream: stream.to_owned() };
        let call = |mut it: OperationsClient, request| async move { it.stream_defaults(request).await };
        self.router().call_any(request, call).await.map(|(defaults, _)| defaults.replicas)
    }

    /// Gives a stream more partitions, so that it has `partitions` of them. Messages stay where they are, so later
    /// messages with the same key may go to another partition.
    ///
    /// # Errors
    /// When there is no such stream, it has that many partitions already, or no broker answers.
    pub async fn add_partitions(&self, name: &str, partitions: u32) -> Result<(), ChangeStreamError> {
        let request = liftbridge_proto::v1::AddPartitionsRequest { name: name.to_owned(), partitions };
        let call = self
            .router()
            .call_any(request, |mut admin: AdminClient, request| async move { admin.add_partitions(request).await });
        call.await.map_err(|error| change_error(name, &Partitions::All, error))?;
        // If this fails, the client learns of the partitions with its next refresh.
        let _ = self.router().refresh(name).await;
        Ok(())
    }

    /// The settings that apply to a stream, according to the configuration of the server that answers. Leaves out
    /// settings that this client does not know.
    ///
    /// # Errors
    /// When there is no such stream, or no broker answers.
    pub async fn stream_settings(&self, name: &str) -> Result<Vec<AppliedSetting>, ChangeStreamError> {
        Ok(self.describe_stream_settings(name).await?.into_iter().filter_map(DescribedSetting::into_applied).collect())
    }

    /// The same, with the settings that have no field in [`SettingOverrides`]. [`Self::stream_checks`] has the checks
    /// against schemas.
    ///
    /// # Errors
    /// When there is no such stream, or no broker answers.
    pub async fn describe_stream_settings(&self, name: &str) -> Result<Vec<DescribedSetting>, ChangeStreamError> {
        let request = StreamSettingsRequest { stream: name.to_owned() };
        let call = self
            .router()
            .call_any(request, |mut admin: AdminClient, request| async move { admin.stream_settings(request).await });
        let (response, _) = call.await.map_err(|error| change_error(name, &Partitions::All, error))?;
        let known = |wire: wire_v1::AppliedSetting| {
            Some(DescribedSetting::new(SettingDefinition::named(&wire.name).ok()?, wire.value, wire.own))
        };
        Ok(response.settings.into_iter().filter_map(known).collect())
    }

    /// Deletes a stream and all its messages.
    ///
    /// # Errors
    /// When there is no such stream, the cluster refuses, or no broker answers.
    pub async fn delete_stream(&self, name: &str) -> Result<(), ChangeStreamError> {
        let request = wire::DeleteStreamRequest { name: name.to_owned() };
        let call = self
            .router()
            .call_any(request, |mut client: ApiClient, request| async move { client.delete_stream(request).await });
        let result = call.await.map(|_| ()).map_err(|error| change_error(name, &Partitions::All, error));
        self.router().cache().forget_streams();
        result
    }

    /// Pauses partitions until the next publish to them. With `resume_all`, a publish to one of them resumes all of
    /// them.
    ///
    /// # Errors
    /// When there is no such stream or partition, the cluster refuses, or no broker answers.
    pub async fn pause_stream(
        &self,
        name: &str,
        partitions: &Partitions,
        resume_all: bool,
    ) -> Result<(), ChangeStreamError> {
        let numbers = convert::partitions(partitions);
        let request = wire::PauseStreamRequest { name: name.to_owned(), partitions: numbers, resume_all };
        let call = self
            .router()
            .call_any(request, |mut client: ApiClient, request| async move { client.pause_stream(request).await });
        call.await.map(|_| ()).map_err(|error| change_error(name, partitions, error))
    }

    /// Makes partitions refuse publishes, or accept them again.
    ///
    /// # Errors
    /// When there is no such stream or partition, the cluster refuses, or no broker answers.
    pub async fn set_stream_readonly(
        &self,
        name: &str,
        partitions: &Partitions,
        readonly: bool,
    ) -> Result<(), ChangeStreamError> {
        let numbers = convert::partitions(partitions);
        let request = wire::SetStreamReadonlyRequest { name: name.to_owned(), partitions: numbers, readonly };
        let call = self.router().call_any(request, |mut client: ApiClient, request| async move {
            client.set_stream_readonly(request).await
        });
        call.await.map(|_| ()).map_err(|error| change_error(name, partitions, error))
    }

    /// Describes a partition. The answer comes from its leader.
    ///
    /// # Errors
    /// When there is no such stream or partition, it has no leader, or no broker answers.
    pub async fn fetch_partition_metadata(
        &self,
        stream: &str,
        partition: PartitionId,
    ) -> Result<PartitionInfo, PartitionInfoError> {
        let mut tries = self.router().limits().tries(RetryFor::Full);
        let mut refusal = None;
        loop {
            let error = match self.partition_info_once(tries.time_left(), stream, partition).await {
                Ok(info) => return Ok(info),
                Err(error) => error,
            };
            // If the client does not know the stream, it may have been created a moment ago.
            let unknown = matches!(error, PartitionInfoError::Route(RouteError::UnknownStream { .. }));
            let goes_on = if unknown { tries.go_on_briefly() } else { error.retryable() && tries.go_on() };
            if !goes_on {
                // The refusal before explains more than a last try that ran out of time.
                return Err(refusal.filter(|_| tries.time_left().is_zero()).unwrap_or(error));
            }
            tries.pause().await;
            // If this fails, the next try reports the error.
            let known = self.router().refresh(stream).await.ok().flatten();
            let is_paused = known.and_then(|known| Some(known.partition(partition)?.paused)).unwrap_or(false);
            if is_paused && matches!(error, PartitionInfoError::NotLeader(_)) {
                return Err(error);
            }
            refusal = Some(error);
        }
    }

    async fn partition_info_once(
        &self,
        time: Duration,
        stream: &str,
        partition: PartitionId,
    ) -> Result<PartitionInfo, PartitionInfoError> {
        let address = self.router().read_address(stream, partition, Read::Leader).await?;
        let request = wire::FetchPartitionMetadataRequest { stream: stream.to_owned(), partition: partition.to_wire() };
        let call = self.router().call_within(time, &address, request, |mut client: ApiClient, request| async move {
            client.fetch_partition_metadata(request).await
        });
        let response = call.await.map_err(|error| match error.code {
            Code::NotFound => PartitionInfoError::NotFound(PartitionName::new(stream, partition)),
            Code::FailedPrecondition => PartitionInfoError::NotLeader(PartitionName::new(stream, partition)),
            _ => PartitionInfoError::Call(error),
        })?;
        let info = response.metadata.and_then(convert::partition_info);
        info.ok_or_else(|| PartitionInfoError::Malformed { address: address.to_string() })
    }
}

fn change_error(name: &str, partitions: &Partitions, error: CallError) -> ChangeStreamError {
    match error.code {
        // The request named no partition, so the stream is missing.
        Code::NotFound if *partitions == Partitions::All => ChangeStreamError::StreamNotFound { name: name.to_owned() },
        Code::NotFound => ChangeStreamError::NotFound { name: name.to_owned(), reason: error.message },
        _ => ChangeStreamError::Call(error),
    }
}

#[cfg(test)]
mod tests;
