//! The positions of this cluster, and their form between clusters.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use liftbridge_auth::{Action, Resource};
use liftbridge_boxed::boxed;
use liftbridge_broker::{CopiedState, FoundPositions, LinkError, Outputs, PositionKind, Positions, QueueDefinition};
use liftbridge_gate::{Caller, Need};
use liftbridge_metadata_raft::Queue;
use liftbridge_proto::v1::{
    CopiedQueueState, GroupPositions, LinkAnswer, LinkQuestion, PositionsRequest, PositionsResponse,
};
use liftbridge_types::{GroupId, Offset, group_of_cursor};
use prost::Message;

use crate::Links;
use crate::group_names::{HIDDEN_OUTPUT, KINDS, group_name, kind_name};

const UNREADABLE: &str = "the source cannot read the positions of some groups now";

impl Links {
    /// The positions that the caller may see.
    ///
    /// # Errors
    /// When some cannot be read, unless the caller accepts that.
    #[boxed]
    pub async fn positions(&self, caller: &Caller, request: PositionsRequest) -> Result<PositionsResponse, LinkError> {
        self.check_ready()?;
        // Current metadata is not enough, because other servers have the positions.
        if self.broker.has_lost_cluster() {
            return Err(super::lost_cluster());
        }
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
        let replays =
            if request.knows_order_and_pause { self.visible_replays(caller, &streams).await } else { Ok(Vec::new()) };
        let FoundPositions { groups: mut all, failure } = self.all_positions(&streams).await;
        let mut shared = FoundPositions::default();
        if request.with_shared_subscriptions {
            shared = self.local().shared_subscription_positions(&streams).await;
        }
        // The cause may name a group that the caller may not see.
        let mut is_partial = failure.is_some() || shared.failure.is_some() || replays.is_err();
        if is_partial && !request.accepts_partial {
            return Err(LinkError::unavailable(UNREADABLE));
        }
        let replays = replays.unwrap_or_default();
        let has_hidden_groups = !all.iter().chain(&shared.groups).all(may_see);
        all.retain(may_see);
        shared.groups.retain(may_see);
        all.retain(|group| request.knows_reports || !group.queue.takes_reports());
        all.iter_mut().for_each(|group| hide_outputs(caller, group));
        // An earlier release would fail at such a queue in each round, and never reach the positions behind it.
        all.retain(|group| request.knows_order_and_pause || !group.queue.needs_delays_level());

        let replayed = Vec::from_iter(replays.iter().map(|it| (it.letters.id, &it.states)));
        let mut digest = crc32fast::hash(format!("{all:?}{replayed:?}").as_bytes());
        let mut copied_replays = Vec::new();
        if request.known_digest == Some(digest) && !is_partial {
            all.clear();
        } else if request.with_states {
            copied_replays = self.replays_to_wire(replays, &streams).await;
            let count = all.len();
            all = self.local().with_queue_states(all).await;
            is_partial |= all.len() < count;
        }
        let outputs = outputs_among(&all, &streams);
        let output_ends = self.message_ends(&outputs).await;
        // With the digest of the whole, the mirror would not ask again for what is left out.
        if is_partial || output_ends.len() < outputs.len() {
            digest = request.known_digest.map_or(!digest, |known| known.wrapping_add(1));
        }
        Ok(PositionsResponse {
            digest,
            groups: all.into_iter().map(positions_to_wire).collect(),
            shared_subscriptions: shared.groups.into_iter().map(positions_to_wire).collect(),
            replays: copied_replays,
            has_hidden_groups,
            output_ends: output_ends.into_iter().collect(),
            failure: if is_partial { UNREADABLE.to_owned() } else { String::new() },
        })
    }

    /// The positions of this cluster, one entry for each group and stream.
    pub(crate) async fn all_positions(&self, streams: &BTreeSet<String>) -> FoundPositions {
        if streams.is_empty() {
            return FoundPositions::default();
        }
        let positions = Some(positions_request(streams.iter().cloned().collect()));
        let question = LinkQuestion { positions, ..LinkQuestion::default() }.encode_to_vec().into();
        let FoundPositions { groups: mut all, mut failure } = self.local().queue_positions(streams).await;
        let coordinators = self.local().position_coordinators();
        if coordinators.contains(&None) {
            failure = Some("the positions of some groups have no leader".to_owned());
        }
        let coordinators = BTreeSet::from_iter(coordinators.into_iter().flatten());
        for answer in self.local().ask(&coordinators, question).await {
            let Some(answer) = answer.and_then(|bytes| LinkAnswer::decode(bytes).ok()) else {
                failure = Some("a server that keeps positions does not answer".to_owned());
                continue;
            };
            if answer.is_partial {
                failure = Some("a server cannot read all positions that it keeps".to_owned());
            }
            all.extend(answer.groups.into_iter().filter_map(positions_from_wire));
        }

        all.sort_by(|one, other| (one.kind, &one.name, &one.stream).cmp(&(other.kind, &other.name, &other.stream)));
        // The cursors of one group are spread over the servers.
        all.dedup_by(|later, first| {
            let is_same = (later.kind, &later.name, &later.stream) == (first.kind, &first.name, &first.stream);
            if is_same {
                first.offsets.append(&mut later.offsets);
                first.is_own |= later.is_own;
                first.open_transactions.append(&mut later.open_transactions);
                first.outputs.add(&later.outputs);
            }
            is_same
        });
        FoundPositions { groups: all, failure }
    }
}

fn hide_outputs(caller: &Caller, group: &mut Positions) {
    if let Outputs::Streams(names) = &mut group.outputs {
        let shown = |name: &String| {
            if caller.sees(Resource::stream(name)) { name.clone() } else { HIDDEN_OUTPUT.to_owned() }
        };
        *names = names.iter().map(shown).collect();
    }
}

/// Those of the `streams` that the transactions of these groups have written to.
pub(crate) fn outputs_among(groups: &[Positions], streams: &BTreeSet<String>) -> BTreeSet<String> {
    let mut outputs = BTreeSet::new();
    for group in groups {
        match &group.outputs {
            Outputs::Streams(names) => outputs.extend(names.intersection(streams).cloned()),
            Outputs::Any => return streams.clone(),
        }
    }
    outputs
}

/// Asks for all positions in these streams, without the states of queues.
pub(crate) fn positions_request(streams: Vec<String>) -> PositionsRequest {
    PositionsRequest {
        streams,
        known_digest: None,
        with_states: false,
        knows_order_and_pause: true,
        accepts_partial: true,
        knows_reports: true,
        with_shared_subscriptions: false,
    }
}

/// The queue that these positions belong to. `None` for other kinds, and for settings that are not valid here.
pub(crate) fn queue_of(positions: &Positions) -> Option<Queue> {
    if positions.kind != PositionKind::Queue {
        return None;
    }
    let mut queue = Queue::new(GroupId::new(&positions.name).ok()?, None, positions.queue.has_kafka_defaults);
    queue.set_texts(positions.queue.settings.clone()).ok()?;
    Some(queue)
}

pub(crate) fn positions_to_wire(positions: Positions) -> GroupPositions {
    let Positions { kind, name, stream, offsets, texts, is_own, has_members, queue, .. } = positions;
    let has_any_output = positions.outputs == Outputs::Any;
    let outputs = match positions.outputs {
        Outputs::Streams(names) => names.into_iter().collect(),
        Outputs::Any => Vec::new(),
    };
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
        outputs,
        has_any_output,
        open_transactions: positions.open_transactions.into_iter().collect(),
        has_running_jobs: positions.has_running_jobs,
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
    let outputs = if wire.has_any_output { Outputs::Any } else { Outputs::Streams(wire.outputs.into_iter().collect()) };
    Some(Positions {
        kind,
        name,
        stream,
        offsets,
        texts,
        is_own,
        has_members,
        queue,
        outputs,
        open_transactions: wire.open_transactions.into_iter().collect(),
        has_running_jobs: wire.has_running_jobs,
    })
}

pub(super) fn states_to_wire(states: BTreeMap<u32, CopiedState>) -> HashMap<u32, CopiedQueueState> {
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
