//! The calls that return metadata of brokers, streams and partitions.

use std::collections::HashSet;
use std::sync::atomic::Ordering;

use liftbridge_auth::{Action, Authorized, Resource};
use liftbridge_gate::Need;
use liftbridge_proto::api;
use tokio::time::Instant;
use tonic::Status;

use super::admission::{Call, ask};
use super::client_metadata::CLIENT_BYTES_MAX;
use super::lost_cluster::{self, Insistence, Question, Treatment};
use super::{ApiService, client_metadata, convert, status};
use crate::AlternateAddresses;

/// The most streams, and the most groups, that one request may name. An unknown name takes far more in the answer.
const NAMES_MAX: usize = 100_000;
/// The Rust client asks for this stream to see whether a server responds. Release 0.1.3 does not connect if that fails.
const PROBE_STREAM: &str = "__cursors";

/// Keeps the first of equal names. Otherwise a small request could ask for a huge answer.
fn distinct(mut names: Vec<String>) -> Result<Vec<String>, Status> {
    let mut seen = HashSet::new();
    names.retain(|name| seen.len() <= NAMES_MAX && seen.insert(name.clone()));
    let too_many = || status::invalid(&format!("a request may name {NAMES_MAX} streams and as many groups"));
    if names.len() > NAMES_MAX { Err(too_many()) } else { Ok(names) }
}

impl ApiService {
    pub(super) async fn on_fetch_metadata(
        &self,
        Call { caller, request }: Call<api::FetchMetadataRequest>,
    ) -> Result<api::FetchMetadataResponse, Status> {
        let admitted = ask(&caller, Need::on_cluster(Action::FetchMetadata))?;
        let wants_everything = client_metadata::wants_everything(request.metadata());
        let alternates = AlternateAddresses::of(&request);
        let insistence = Insistence::of(&request);
        let wire = request.into_inner();
        let wire = api::FetchMetadataRequest { streams: distinct(wire.streams)?, groups: distinct(wire.groups)? };
        // A stream or group that the client must not see looks like one that does not exist.
        let sees = |name: &str| caller.sees(Resource::stream(name));
        let mut answer = if wire.streams.is_empty() {
            self.all_metadata(&admitted, sees)
        } else {
            let describe =
                |name: String| match self.broker.admin().describe_stream(&admitted, &name).filter(|_| sees(&name)) {
                    Some(described) => convert::stream(described),
                    None => convert::unknown_stream(name),
                };
            let stream_metadata = wire.streams.iter().cloned().map(describe).collect();
            api::FetchMetadataResponse { stream_metadata, ..self.brokers(&admitted) }
        };
        // Old leaders would send the client back here for ever. The list of brokers alone helps it to leave.
        let names_leaders =
            || !wire.groups.is_empty() || answer.stream_metadata.iter().any(|it| !it.partitions.is_empty());
        if self.broker.is_out_of_service() && names_leaders() {
            let refusal =
                Status::unavailable("the disk of this server hangs, so it knows no leaders: ask another server");
            return Err(status::because("leadership-moved", refusal));
        }
        if let Some(insistence) = insistence {
            self.send_elsewhere(&insistence, &wire, &mut answer)?;
        }
        for broker in &mut answer.brokers {
            alternates.replace(&broker.id, &mut broker.host, &mut broker.port);
        }
        let describe_group = |id: String| match self
            .broker
            .groups()
            .describe_group(&admitted, &id)
            .filter(|_| caller.sees(Resource::group(&id)))
        {
            Some(described) => convert::group(described),
            None => convert::unknown_group(id, self.broker.id()),
        };
        answer.group_metadata = wire.groups.into_iter().map(describe_group).collect();
        if wire.streams.is_empty() && !wants_everything {
            self.warn_of_size(&answer);
            client_metadata::adapt(&mut answer, CLIENT_BYTES_MAX);
        }
        Ok(answer)
    }

    /// Keeps a client from relying on a server that has lost its cluster, unless the client insists.
    fn send_elsewhere(
        &self,
        insistence: &Insistence,
        asked: &api::FetchMetadataRequest,
        answer: &mut api::FetchMetadataResponse,
    ) -> Result<(), Status> {
        let own_id = self.broker.id().as_str();
        let is_only_here = |stream: &api::StreamMetadata| {
            !stream.partitions.is_empty() && stream.partitions.values().all(|it| it.replicas == [own_id])
        };
        let treatment = match asked.streams.as_slice() {
            [] => insistence.on_question(Question::AllStreams, Instant::now()),
            [name] if asked.groups.is_empty() && name == PROBE_STREAM => Treatment::Withhold,
            // No other server can serve these.
            _ if asked.groups.is_empty() && answer.stream_metadata.iter().all(is_only_here) => Treatment::Answer,
            _ => insistence.on_question(Question::NamedStreams, Instant::now()),
        };
        match treatment {
            Treatment::Answer => {}
            Treatment::Refuse => return Err(lost_cluster::refusal()),
            Treatment::Withhold => {
                for stream in &mut answer.stream_metadata {
                    let is_withheld =
                        |it: &&mut api::PartitionMetadata| self.broker.admin().withholds_leader(&stream.name, it.id);
                    stream.partitions.values_mut().filter(is_withheld).for_each(|it| it.leader.clear());
                }
            }
        }
        Ok(())
    }

    /// Refuses a subscription that another replica may serve better, unless the client insists. The Go client returns
    /// to the leader that it remembers, and would wait here while messages arrive at the new one.
    pub(super) fn check_insistence(&self, request: &tonic::Request<api::SubscribeRequest>) -> Result<(), Status> {
        let Some(insistence) = Insistence::of(request) else { return Ok(()) };
        let api::SubscribeRequest { stream, partition, .. } = request.get_ref();
        let is_refused = self.broker.admin().has_other_replicas(stream, *partition)
            && insistence.on_question(Question::Subscription, Instant::now()) == Treatment::Refuse;
        if is_refused { Err(lost_cluster::refusal()) } else { Ok(()) }
    }

    /// A warning if the number of streams is a problem for existing clients, or will be one soon.
    pub(super) fn size_warning(&self, admitted: &Authorized<()>) -> Option<String> {
        client_metadata::size_warning(&self.all_metadata(admitted, |_| true), CLIENT_BYTES_MAX)
    }

    fn warn_of_size(&self, answer: &api::FetchMetadataResponse) {
        if !self.has_warned_of_size.load(Ordering::Relaxed)
            && let Some(warning) = client_metadata::size_warning(answer, CLIENT_BYTES_MAX)
            && !self.has_warned_of_size.swap(true, Ordering::Relaxed)
        {
            tracing::warn!("{warning}");
        }
    }

    fn all_metadata(&self, admitted: &Authorized<()>, sees: impl Fn(&str) -> bool) -> api::FetchMetadataResponse {
        let streams = self.broker.admin().describe_all_streams(admitted).into_iter();
        let stream_metadata = streams.filter(|stream| sees(stream.name.as_str())).map(convert::stream).collect();
        api::FetchMetadataResponse { stream_metadata, ..self.brokers(admitted) }
    }

    fn brokers(&self, admitted: &Authorized<()>) -> api::FetchMetadataResponse {
        let brokers = self.broker.admin().describe_brokers(admitted).into_iter().map(convert::broker).collect();
        api::FetchMetadataResponse { brokers, ..api::FetchMetadataResponse::default() }
    }

    pub(super) async fn on_fetch_partition_metadata(
        &self,
        Call { caller, request }: Call<api::FetchPartitionMetadataRequest>,
    ) -> Result<api::FetchPartitionMetadataResponse, Status> {
        let wants_everything = client_metadata::wants_everything(request.metadata());
        let wire = request.into_inner();
        let admitted = ask(&caller, Need::on(Action::FetchPartitionMetadata, &wire.stream))?;
        let described = self.broker.admin().describe_partition(&admitted, &wire.stream, wire.partition).await;
        let described = described.map_err(|error| status::of(&error))?;
        let mut metadata = convert::partition(described);
        if !wants_everything {
            let brokers = self.broker.admin().describe_brokers(&admitted);
            let listed: Vec<&str> = brokers.iter().map(|broker| broker.id.as_str()).collect();
            client_metadata::name_only(&mut metadata, &listed);
        }
        Ok(api::FetchPartitionMetadataResponse { metadata: Some(metadata) })
    }
}
