//! What a server answers to the links of other clusters. They are clients of the gate like any other.

mod copying;
mod replays;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use liftbridge_auth::Action;
use liftbridge_broker::{CopiedState, LinkError, LinkRefusal, PositionKind, Positions, QueueDefinition};
use liftbridge_gate::{Caller, Need};
use liftbridge_metadata_raft::encode_settings;
use liftbridge_proto::v1::{
    CopiedQueueState, DemoteRequest, DescribeSourceRequest, GroupPositions, LinkAnswer, LinkQuestion, PositionsRequest,
    PositionsResponse, SourceDescription, SourceStream,
};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{Offset, StreamName, group_of_cursor, matches_name};
use prost::Message;

use crate::Links;
use crate::rules::roles::LinkToCaller;
use crate::rules::{roles, settings};
use crate::stored::{Stream, span};

/// The most patterns with a `*` in one question. Each is held against each stream.
pub(crate) const PATTERNS_MAX: usize = 256;

/// The most bytes of such a pattern. Any name fits with a `*` on each side of each character.
const PATTERN_BYTES_MAX: usize = 512;

/// The names under which the kinds of positions travel between clusters.
const KINDS: [(PositionKind, &str); 3] =
    [(PositionKind::Cursor, "cursor"), (PositionKind::Kafka, "kafka"), (PositionKind::Queue, "queue")];

impl Links {
    /// Describes the streams that fit a pattern, and that the caller may read.
    ///
    /// # Errors
    /// When this cluster cannot be a source yet.
    pub async fn describe(
        &self,
        caller: &Caller,
        request: DescribeSourceRequest,
    ) -> Result<SourceDescription, LinkError> {
        self.check_ready()?;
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
        let streams =
            wanted.iter().filter(|name| self.is_linkable(name.as_str())).filter_map(|name| self.stream(name.as_str()));
        Ok(SourceDescription {
            cluster_id,
            version,
            schema_registry: self.local().schema_registry(),
            streams: streams.map(|stream| self.source_stream(&stream)).collect(),
        })
    }

    /// Fails until this server is ready, and the cluster has the feature level for links.
    pub(crate) fn check_ready(&self) -> Result<(), LinkError> {
        self.broker.ready().map_err(LinkError::Unavailable)?;
        self.local().check_level()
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
            subject: stream.agreed.subject.to_string(),
            partitions: u32::try_from(stream.agreed.partitions.len()).unwrap_or(u32::MAX),
            settings: encode_settings(&settings::exported(&self.local().effective_settings(&stream.agreed.overrides))),
            generation: stream.stored.generation,
            source_cluster: stream.stored.mirrored.as_ref().map(|it| it.cluster_id.clone()).unwrap_or_default(),
            conflicts: stream.stored.conflicts.clone(),
            own_settings: stream.stored.own_settings.clone(),
            own_groups: stream.stored.own_groups.clone(),
            rival_cluster: stream.stored.rival.as_ref().map(|it| it.cluster_id.clone()).unwrap_or_default(),
            gaps,
        }
    }

    /// The positions that the caller may see.
    ///
    /// # Errors
    /// When a server that keeps some does not answer.
    pub async fn positions(&self, caller: &Caller, request: PositionsRequest) -> Result<PositionsResponse, LinkError> {
        self.check_ready()?;
        // These names go to all servers, so made-up ones are left out.
        let is_readable = |name: &String| caller.may(Need::on(Action::Subscribe, name)) && self.stream(name).is_some();
        let streams = request.streams.into_iter().filter(is_readable).collect();
        let may_see = |group: &Positions| match group.kind {
            PositionKind::Cursor if group_of_cursor(&group.name).is_none() => {
                caller.may(Need::on(Action::FetchCursor, &group.stream))
            }
            _ => caller.may(Need::on(Action::DescribeConsumerGroups, group_name(group))),
        };
        // A replay gives the queue its message before it marks the letter, so the two are read in the other order.
        let mut replays = Vec::new();
        if request.knows_order_and_pause {
            replays = self.visible_replays(caller, &streams).await?;
        }
        let mut all = self.all_positions(&streams).await?;
        all.retain(may_see);
        // An earlier release would fail at such a queue in each round, and never reach the positions behind it.
        all.retain(|group| request.knows_order_and_pause || !group.queue.needs_delays_level());

        let replayed = Vec::from_iter(replays.iter().map(|it| (it.letters.id, &it.states)));
        let mut digest = crc32fast::hash(format!("{all:?}{replayed:?}").as_bytes());
        let mut copied_replays = Vec::new();
        if request.known_digest == Some(digest) {
            all.clear();
        } else if request.with_states {
            copied_replays = self.replays_to_wire(replays, &streams).await;
            let count = all.len();
            all = self.local().with_queue_states(all).await;
            // With the digest of the whole, the mirror would not ask again for the queues that are left out.
            if all.len() < count {
                digest = !digest;
            }
        }
        let groups = all.into_iter().map(positions_to_wire).collect();
        Ok(PositionsResponse { digest, groups, replays: copied_replays })
    }

    /// The positions of this cluster, one entry for each group and stream.
    pub(crate) async fn all_positions(&self, streams: &BTreeSet<String>) -> Result<Vec<Positions>, LinkError> {
        if streams.is_empty() {
            return Ok(Vec::new());
        }
        let positions = Some(positions_request(streams.iter().cloned().collect()));
        let question = LinkQuestion { positions, ..LinkQuestion::default() }.encode_to_vec().into();
        let mut all = self.local().queue_positions(streams).await?;
        for answer in self.local().ask(&self.local().position_coordinators()?, question).await {
            let answer = answer.and_then(|bytes| LinkAnswer::decode(bytes).ok()).filter(|it| !it.is_partial);
            let answer =
                answer.ok_or_else(|| LinkError::unavailable("a server that keeps positions does not answer"))?;
            all.extend(answer.groups.into_iter().filter_map(positions_from_wire));
        }

        all.sort_by(|one, other| (one.kind, &one.name, &one.stream).cmp(&(other.kind, &other.name, &other.stream)));
        // The cursors of one group are spread over the servers.
        all.dedup_by(|later, first| {
            let is_same = (later.kind, &later.name, &later.stream) == (first.kind, &first.name, &first.stream);
            if is_same {
                first.offsets.append(&mut later.offsets);
                first.is_own |= later.is_own;
            }
            is_same
        });
        Ok(all)
    }

    /// Makes a stream a mirror of the caller, or opens it again. Returns its generation.
    ///
    /// # Errors
    /// When the request does not hold.
    pub async fn demote(&self, request: DemoteRequest) -> Result<u64, LinkError> {
        self.check_ready()?;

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

/// Asks for all positions in these streams, without the states of queues.
pub(crate) fn positions_request(streams: Vec<String>) -> PositionsRequest {
    PositionsRequest { streams, known_digest: None, with_states: false, knows_order_and_pause: true }
}

/// The name under which operators and rules know it.
pub(crate) fn group_name(positions: &Positions) -> &str {
    group_of_cursor(&positions.name).filter(|_| positions.kind == PositionKind::Cursor).unwrap_or(&positions.name)
}

pub(crate) fn kind_name(kind: PositionKind) -> &'static str {
    KINDS.iter().find(|(known, _)| *known == kind).map_or("", |(_, name)| name)
}

pub(crate) fn positions_to_wire(positions: Positions) -> GroupPositions {
    let Positions { kind, name, stream, offsets, texts, is_own, has_members, queue } = positions;
    let QueueDefinition { settings, is_share_group, has_kafka_defaults, .. } = queue;
    let states = states_to_wire(queue.states);
    let kind = kind_name(kind).to_owned();
    let (partitions, offsets) = offsets.into_iter().unzip();
    let texts = texts.into_iter().collect();
    let settings = settings.into_iter().collect();
    GroupPositions {
        kind,
        name,
        stream,
        partitions,
        offsets,
        texts,
        is_own,
        has_members,
        settings,
        is_share_group,
        has_kafka_defaults,
        states,
    }
}

/// `None` for a kind of a later release.
pub(crate) fn positions_from_wire(wire: GroupPositions) -> Option<Positions> {
    let GroupPositions { name, stream, is_own, has_members, is_share_group, has_kafka_defaults, .. } = wire;
    let settings = wire.settings.into_iter().collect();
    let states = states_from_wire(wire.states);
    let queue = QueueDefinition { settings, is_share_group, has_kafka_defaults, states, summaries: Vec::new() };
    let (kind, _) = *KINDS.iter().find(|(_, known)| *known == wire.kind)?;
    let offsets = wire.partitions.into_iter().zip(wire.offsets).collect();
    let texts = wire.texts.into_iter().collect();
    Some(Positions { kind, name, stream, offsets, texts, is_own, has_members, queue })
}

fn states_to_wire(states: BTreeMap<u32, CopiedState>) -> HashMap<u32, CopiedQueueState> {
    let mut wire = HashMap::new();
    for (partition, state) in states {
        wire.insert(partition, CopiedQueueState { next_offset: state.next_offset.get(), pages: state.pages });
    }
    wire
}

pub(crate) fn states_from_wire(wire: HashMap<u32, CopiedQueueState>) -> BTreeMap<u32, CopiedState> {
    let state_of = |it: CopiedQueueState| CopiedState { next_offset: Offset::new(it.next_offset), pages: it.pages };
    wire.into_iter().map(|(partition, state)| (partition, state_of(state))).collect()
}
