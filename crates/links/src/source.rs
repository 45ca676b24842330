//! What a server answers to the links of other clusters. They are clients of the gate like any other.

mod copying;
mod positions;
mod replays;

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_auth::Action;
use liftbridge_boxed::boxed;
use liftbridge_broker::{LinkError, LinkRefusal, own_streams_of};
use liftbridge_gate::{Caller, Need};
use liftbridge_metadata_raft::encode_settings;
use liftbridge_proto::v1::{DemoteRequest, DescribeSourceRequest, SourceDescription, SourceQueue, SourceStream};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{StreamName, matches_name};

pub(crate) use self::positions::{
    outputs_among, positions_from_wire, positions_request, positions_to_wire, queue_of, states_from_wire,
};
use crate::Links;
use crate::rules::roles::LinkToCaller;
use crate::rules::{origins, roles, settings};
use crate::state::State;
use crate::stored::{Stream, span};

/// The most patterns with a `*` in one question. Each is held against each stream.
pub(crate) const PATTERNS_MAX: usize = 256;

/// The most bytes of such a pattern. Any name fits with a `*` on each side of each character.
const PATTERN_BYTES_MAX: usize = 512;

fn lost_cluster() -> LinkError {
    LinkError::unavailable("the source's server has lost its cluster")
}

impl Links {
    /// Describes the streams that fit a pattern, and that the caller may read.
    ///
    /// # Errors
    /// When this cluster cannot be a source yet, or this server has lost its cluster.
    #[boxed]
    pub async fn describe(
        &self,
        caller: &Caller,
        request: DescribeSourceRequest,
    ) -> Result<SourceDescription, LinkError> {
        // A takeover needs to know that its source still runs, and how far the partitions that are led here go.
        if request.with_ends { self.check_ready() } else { self.check_up_to_date() }?;
        let cluster_id = self.broker.cluster_id();
        let version = self.local().version();
        let (patterns, names): (BTreeSet<_>, BTreeSet<_>) =
            request.patterns.into_iter().partition(|it| it.contains('*'));
        if patterns.len() > PATTERNS_MAX || patterns.iter().any(|pattern| pattern.len() > PATTERN_BYTES_MAX) {
            return Err(LinkRefusal::TooMany.because(format_args!(
                "a link has at most {PATTERNS_MAX} patterns with a `*`, of at most {PATTERN_BYTES_MAX} bytes each"
            )));
        }

        let mut all = Vec::new();
        if version != request.known_version {
            all = self.local().state(|state| state.streams().iter().map(|stream| stream.name.clone()).collect());
        }

        let client = caller.clone();
        let is_wanted = move |name: &StreamName| {
            let name = name.as_str();
            let fits_pattern = || name != SCHEMAS.name && patterns.iter().any(|pattern| matches_name(pattern, name));
            client.may(Need::on(Action::Subscribe, name)) && (names.contains(name) || fits_pattern())
        };
        let wanted = self.broker.compute().matching(caller.owner(), all, is_wanted).await;
        let wanted = wanted.map_err(|full| LinkRefusal::Overloaded.because(full))?;
        let wanted = BTreeSet::from_iter(wanted.iter().map(ToString::to_string));
        let uses_schemas = if request.asks_about_schemas { Some(self.uses_own_registry(&wanted).await) } else { None };
        let queues = self.queues_of_several_streams(caller, &wanted);
        let mut streams = self.source_streams(caller, wanted);
        if request.with_ends {
            self.add_ends(&mut streams).await;
        }

        let registry = self.stream(SCHEMAS.name);
        Ok(SourceDescription {
            uses_schemas,
            cluster_id,
            version,
            schema_registry: self.local().schema_registry(),
            registry_identity: registry.as_ref().map(|registry| registry.stored.identity),
            registry_counterpart: registry
                .and_then(|it| Some(it.counterpart()?.cluster_id.clone()))
                .unwrap_or_default(),
            time: self.local().check_failover_level().is_ok().then(|| self.local().now().as_nanos()),
            streams,
            queues,
            lacks_link_to_caller: !request.cluster_id.is_empty() && !self.can_copy_from(&request.cluster_id).await,
        })
    }

    /// With a link whose login is refused, a former source would get no copy of any message after a switch.
    async fn can_copy_from(&self, cluster_id: &str) -> bool {
        let Some(link) = self.link_to(cluster_id) else { return false };
        let rows = Box::pin(self.rows()).await;
        !rows.iter().any(|row| row.link == link.name && row.stream.is_empty() && row.state == State::Refused.name())
    }

    /// Describes these streams, and those for the dead letters and retries of their queues.
    fn source_streams(&self, caller: &Caller, mut names: BTreeSet<String>) -> Vec<SourceStream> {
        if names.is_empty() {
            return Vec::new();
        }
        let mut targets = self.queue_targets(caller);
        let added = Vec::from_iter(names.iter().filter_map(|name| targets.get(name)).flatten().cloned());
        names.extend(added.into_iter().filter(|name| caller.may(Need::on(Action::Subscribe, name))));

        let mut described = Vec::new();
        for stream in names.iter().filter(|name| self.is_linkable(name)).filter_map(|name| self.stream(name)) {
            described.push(SourceStream {
                refuses_demotion: !caller.may(Need::on(Action::AlterStream, stream.name())),
                queue_targets: targets.remove(stream.name()).unwrap_or_default().into_iter().collect(),
                ..self.source_stream(&stream)
            });
        }
        described
    }

    /// For each stream, where the queues that read it and that the caller may see put their dead letters and retries.
    fn queue_targets(&self, caller: &Caller) -> BTreeMap<String, BTreeSet<String>> {
        let queues = self.broker.queues().all();
        let mut all = BTreeMap::<String, BTreeSet<String>>::new();
        for queue in queues.iter().filter(|it| caller.may(Need::on(Action::DescribeConsumerGroups, it.name.as_str()))) {
            let mut targets = own_streams_of(queue);
            targets.retain(|name| self.stream(name).is_some());
            for stream in queue.streams.keys() {
                all.entry(stream.to_string()).or_default().extend(targets.iter().cloned());
            }
        }
        all
    }

    /// A failover of only some of its streams would split such a queue.
    fn queues_of_several_streams(&self, caller: &Caller, streams: &BTreeSet<String>) -> Vec<SourceQueue> {
        let mut described = Vec::new();
        for queue in self.local().copied_queues(streams) {
            let own_streams = own_streams_of(&queue);
            let mut inputs = Vec::from_iter(queue.streams.keys().map(StreamName::to_string));
            inputs.retain(|name| {
                !own_streams.contains(name) && self.stream(name).is_some_and(|it| it.stored.mirrored.is_none())
            });
            if inputs.len() > 1 && caller.may(Need::on(Action::DescribeConsumerGroups, queue.name.as_str())) {
                described.push(SourceQueue { name: queue.name.to_string(), streams: inputs });
            }
        }
        described
    }

    /// Fails until this server is ready, and the cluster has the feature level for links.
    pub(crate) fn check_ready(&self) -> Result<(), LinkError> {
        self.broker.ready().map_err(LinkError::Unavailable)?;
        self.local().check_level()
    }

    /// Also fails while this server's metadata may be out of date. A link would take it for the source's, and miss new
    /// streams and partitions. After this refusal, the link asks the next server.
    fn check_up_to_date(&self) -> Result<(), LinkError> {
        self.check_ready()?;
        if self.broker.is_out_of_touch() { Err(lost_cluster()) } else { Ok(()) }
    }

    /// The other streams of the servers mean nothing in another cluster.
    pub(crate) fn is_linkable(&self, name: &str) -> bool {
        name == SCHEMAS.name || !self.broker.is_servers_stream(name)
    }

    fn source_stream(&self, stream: &Stream) -> SourceStream {
        let gaps = self.local().state(|state| {
            let partitions = state.links().streams.get(stream.name()).into_iter().flat_map(|it| &it.partitions);
            partitions.flat_map(|(id, it)| it.gaps.iter().map(|gap| span(*id, gap))).collect()
        });
        SourceStream {
            name: stream.name().to_owned(),
            identity: stream.stored.identity,
            first_stream: Some(self.first_stream_of(stream)),
            subject: stream.agreed.subject.to_string(),
            partitions: u32::try_from(stream.agreed.partitions.len()).unwrap_or(u32::MAX),
            settings: encode_settings(&settings::exported(&self.local().settings_of(&stream.agreed))),
            generation: stream.stored.generation,
            source_cluster: stream.stored.mirrored.as_ref().map(|it| it.cluster_id.clone()).unwrap_or_default(),
            conflicts: stream.stored.conflicts.clone(),
            lineage: stream.stored.lineage.clone(),
            history: self.described_history(stream),
            merges: origins::present_merges(&stream.stored),
            own_settings: stream.stored.own_settings.clone(),
            own_groups: stream.stored.own_groups.clone(),
            moved_queues: stream.stored.moved_queues.clone(),
            rival_cluster: stream.stored.rival.as_ref().map(|it| it.cluster_id.clone()).unwrap_or_default(),
            gaps,
            is_paused: stream.agreed.partitions.iter().any(|it| it.paused && !it.paused_itself),
            is_readonly: stream.agreed.partitions.iter().any(|it| it.readonly),
            ..SourceStream::default()
        }
    }

    /// Makes a stream a mirror of the caller, or opens it again. Returns its generation.
    ///
    /// # Errors
    /// When the request does not hold.
    #[boxed]
    pub async fn demote(&self, request: DemoteRequest) -> Result<u64, LinkError> {
        self.check_up_to_date()?;

        // A stream that is gone takes no writes, which is all that a takeover wants. Only a switch needs its messages.
        let is_gone = self.stream(&request.stream).is_none_or(|it| it.stored.identity != request.identity);
        if is_gone && !request.needs_link {
            return Ok(request.generation);
        }

        let link =
            if self.link_to(&request.cluster_id).is_some() { LinkToCaller::Present } else { LinkToCaller::Missing };
        let changed = self.change_stream(&request.stream, |stream| {
            // A restore, an import or a mount fills such a stream. Reopening it would let publishers in.
            if !self.is_linkable(stream.name())
                || stream.stored.mirrored.is_none() && stream.agreed.overrides.topic_configs.is_mirror()
            {
                return Err(LinkRefusal::NotWritable.because("the stream takes no publishers there"));
            }
            roles::demote(&mut stream.stored, &request, link)
        });
        Ok(changed.await?.stored.generation)
    }
}
