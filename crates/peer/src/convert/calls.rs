//! Converts the calls between servers, such as joining the cluster, heartbeats and proposals.

use liftbridge_auth::Owner;
use liftbridge_broker::{
    BrokerLife, Disk, DiskSpace, DiskSpeed, Heartbeat, HeartbeatAnswer, Join, JoinAnswer, LogIndex, PartitionExtent,
    PositionCorrection, ProposeAnswer, Rejection, StoredPosition, UnreadPartitions,
};
use liftbridge_proto::v1;
use liftbridge_proto::v1::correct_position_answer::Answer as WirePosition;
use liftbridge_proto::v1::heartbeat_answer::Answer as WireHeartbeat;
use liftbridge_proto::v1::join_answer::Answer as WireJoin;
use liftbridge_proto::v1::propose_answer::Answer as WirePropose;
use liftbridge_types::{BrokerId, BrokerIncarnation, GroupId, Offset, PartitionId, StreamId};

use super::Malformed;

const NOTHING: v1::Empty = v1::Empty {};

/// The wire form of a request to join the cluster.
pub(crate) fn wire_join(join: Join) -> v1::JoinRequest {
    v1::JoinRequest {
        broker_id: join.broker_id.as_str().to_owned(),
        directory_id: join.directory_id,
        peer_address: join.peer_address,
        namespace: join.namespace,
        cluster_id: join.cluster_id.unwrap_or_default(),
        raft_id: join.raft_id.unwrap_or_default(),
        feature_level_min: *join.feature_levels.start(),
        feature_level_max: *join.feature_levels.end(),
    }
}

/// Reads a request to join the cluster. A server can only ask for itself.
pub(crate) fn join(from: &BrokerId, wire: v1::JoinRequest) -> Result<Join, Malformed> {
    Ok(Join {
        broker_id: own(from, &wire.broker_id)?,
        directory_id: wire.directory_id,
        peer_address: wire.peer_address,
        namespace: wire.namespace,
        cluster_id: Some(wire.cluster_id).filter(|id| !id.is_empty()),
        raft_id: Some(wire.raft_id).filter(|id| *id > 0),
        feature_levels: wire.feature_level_min..=wire.feature_level_max,
    })
}

/// The wire form of the answer to a request to join.
pub(crate) fn wire_join_answer(answer: JoinAnswer) -> v1::JoinAnswer {
    let answer = match answer {
        JoinAnswer::Accepted { raft_id, cluster_id, peers } => {
            let peer = |(id, address): (BrokerId, String)| (id.as_str().to_owned(), address);
            WireJoin::Accepted(v1::JoinAccepted { raft_id, cluster_id, peers: peers.into_iter().map(peer).collect() })
        }
        JoinAnswer::Refused { reason } => WireJoin::Refused(reason),
        JoinAnswer::Removed => WireJoin::Removed(NOTHING),
        JoinAnswer::AskController { address } => WireJoin::ControllerAddress(address),
        JoinAnswer::Starting => WireJoin::Starting(NOTHING),
        JoinAnswer::NoController => WireJoin::NoController(NOTHING),
    };
    v1::JoinAnswer { answer: Some(answer) }
}

/// Reads the answer to a request to join.
pub(crate) fn join_answer(wire: v1::JoinAnswer) -> Result<JoinAnswer, Malformed> {
    Ok(match wire.answer.ok_or(Malformed { field: "answer" })? {
        WireJoin::Accepted(v1::JoinAccepted { raft_id, cluster_id, peers }) => {
            let peer = |(id, address): (String, String)| Ok((broker(&id)?, address));
            JoinAnswer::Accepted { raft_id, cluster_id, peers: peers.into_iter().map(peer).collect::<Result<_, _>>()? }
        }
        WireJoin::Refused(reason) => JoinAnswer::Refused { reason },
        WireJoin::Removed(_) => JoinAnswer::Removed,
        WireJoin::ControllerAddress(address) => JoinAnswer::AskController { address },
        WireJoin::Starting(_) => JoinAnswer::Starting,
        WireJoin::NoController(_) => JoinAnswer::NoController,
    })
}

/// The wire form of a heartbeat.
pub(crate) fn wire_heartbeat(heartbeat: &Heartbeat) -> v1::HeartbeatRequest {
    v1::HeartbeatRequest {
        broker_id: heartbeat.life.id.as_str().to_owned(),
        incarnation: heartbeat.life.incarnation.get(),
        applied: heartbeat.applied.get(),
        disk: heartbeat.disk.map(|disk| v1::HeartbeatDisk {
            is_slow: disk.speed == DiskSpeed::Slow,
            is_hung: disk.speed == DiskSpeed::Hung,
            is_full: disk.is_full,
            capacity_bytes: disk.space.map(|space| space.capacity_bytes),
            used_bytes: disk.space.map(|space| space.used_bytes),
        }),
    }
}

/// Reads a heartbeat. A server can only send its own.
pub(crate) fn heartbeat(from: &BrokerId, wire: &v1::HeartbeatRequest) -> Result<Heartbeat, Malformed> {
    Ok(Heartbeat {
        life: BrokerLife { id: own(from, &wire.broker_id)?, incarnation: BrokerIncarnation::new(wire.incarnation) },
        applied: LogIndex::new(wire.applied),
        disk: wire.disk.as_ref().map(disk),
    })
}

fn disk(wire: &v1::HeartbeatDisk) -> Disk {
    let speed = match wire {
        v1::HeartbeatDisk { is_hung: true, .. } => DiskSpeed::Hung,
        v1::HeartbeatDisk { is_slow: true, .. } => DiskSpeed::Slow,
        _ => DiskSpeed::Normal,
    };
    let figures = wire.capacity_bytes.zip(wire.used_bytes);
    let space = figures.map(|(capacity_bytes, used_bytes)| DiskSpace { capacity_bytes, used_bytes });
    Disk { speed, is_full: wire.is_full, space }
}

/// The wire form of the answer to a heartbeat.
pub(crate) fn wire_heartbeat_answer(answer: HeartbeatAnswer) -> v1::HeartbeatAnswer {
    let answer = match answer {
        HeartbeatAnswer::Alive => WireHeartbeat::Alive(NOTHING),
        HeartbeatAnswer::Fenced => WireHeartbeat::Fenced(NOTHING),
        HeartbeatAnswer::Superseded => WireHeartbeat::Superseded(NOTHING),
        HeartbeatAnswer::Removed => WireHeartbeat::Removed(NOTHING),
        HeartbeatAnswer::NotController => WireHeartbeat::NotController(NOTHING),
    };
    v1::HeartbeatAnswer { answer: Some(answer) }
}

/// Reads the answer to a heartbeat.
pub(crate) fn heartbeat_answer(wire: &v1::HeartbeatAnswer) -> Result<HeartbeatAnswer, Malformed> {
    Ok(match wire.answer.as_ref().ok_or(Malformed { field: "answer" })? {
        WireHeartbeat::Alive(_) => HeartbeatAnswer::Alive,
        WireHeartbeat::Fenced(_) => HeartbeatAnswer::Fenced,
        WireHeartbeat::Superseded(_) => HeartbeatAnswer::Superseded,
        WireHeartbeat::Removed(_) => HeartbeatAnswer::Removed,
        WireHeartbeat::NotController(_) => HeartbeatAnswer::NotController,
    })
}

/// The wire form of the result of a proposal.
pub(crate) fn wire_propose_answer(answer: ProposeAnswer) -> v1::ProposeAnswer {
    let answer = match answer {
        ProposeAnswer::Agreed(index) => WirePropose::Agreed(index.get()),
        ProposeAnswer::Rejected(rejection) => WirePropose::Rejected(rejection.encode().into()),
        ProposeAnswer::NotController => WirePropose::NotController(NOTHING),
        ProposeAnswer::Refused { reason } => WirePropose::Refused(reason),
        ProposeAnswer::Unknown => WirePropose::Unknown(NOTHING),
    };
    v1::ProposeAnswer { answer: Some(answer) }
}

/// Reads the result of a proposal. If the answer is invalid, the result is unknown.
pub(crate) fn propose_answer(wire: v1::ProposeAnswer) -> ProposeAnswer {
    match wire.answer {
        Some(WirePropose::Agreed(index)) => ProposeAnswer::Agreed(LogIndex::new(index)),
        Some(WirePropose::Rejected(bytes)) => {
            Rejection::decode(&bytes).map_or(ProposeAnswer::Unknown, ProposeAnswer::Rejected)
        }
        Some(WirePropose::NotController(_)) => ProposeAnswer::NotController,
        Some(WirePropose::Refused(reason)) => ProposeAnswer::Refused { reason },
        Some(WirePropose::Unknown(_)) | None => ProposeAnswer::Unknown,
    }
}

/// The wire form of the extent of a partition; `None` = this server does not lead it.
pub(crate) fn wire_extent(extent: Option<&PartitionExtent>) -> v1::LogEndAnswer {
    let given = extent.and_then(|extent| extent.given.as_ref());
    v1::LogEndAnswer {
        log_end: extent.map(|extent| extent.log_end.get()),
        given: given.map(|given| v1::GivenOffsets { start: given.start.get(), end: given.end.get() }),
    }
}

/// Reads the extent of a partition.
pub(crate) fn extent(wire: &v1::LogEndAnswer) -> Option<PartitionExtent> {
    let given = wire.given.as_ref().map(|given| Offset::new(given.start)..Offset::new(given.end));
    wire.log_end.map(|log_end| PartitionExtent { log_end: Offset::new(log_end), given })
}

/// The wire form of a request to correct a group's position.
pub(crate) fn wire_position_correction(correction: &PositionCorrection) -> v1::CorrectPositionRequest {
    v1::CorrectPositionRequest {
        group: correction.group.as_str().to_owned(),
        stream_id: correction.stream.get(),
        partition: correction.partition.get(),
        log_end: correction.log_end.map_or(u64::MAX, Offset::get),
        goes_on_at: correction.goes_on_at.get(),
        owner: correction.owner.as_ref().map_or("", Owner::as_str).to_owned(),
    }
}

/// Reads a request to correct a group's position.
pub(crate) fn position_correction(wire: &v1::CorrectPositionRequest) -> Result<PositionCorrection, Malformed> {
    Ok(PositionCorrection {
        group: GroupId::new(&wire.group).map_err(|_| Malformed { field: "group" })?,
        stream: StreamId::new(wire.stream_id),
        partition: PartitionId::new(wire.partition).ok_or(Malformed { field: "partition" })?,
        log_end: Some(wire.log_end).filter(|end| *end != u64::MAX).map(Offset::new),
        goes_on_at: Offset::new(wire.goes_on_at),
        owner: Owner::parse(&wire.owner),
    })
}

/// The wire form of a group's position.
pub(crate) fn wire_stored_position(position: StoredPosition) -> v1::CorrectPositionAnswer {
    let answer = match position {
        StoredPosition::Next(next) => WirePosition::Next(next.get()),
        StoredPosition::Nowhere => WirePosition::Nowhere(NOTHING),
        StoredPosition::Unknown => WirePosition::Unknown(NOTHING),
    };
    v1::CorrectPositionAnswer { answer: Some(answer) }
}

/// Reads a group's position. If the answer is invalid, the position is unknown.
pub(crate) fn stored_position(wire: &v1::CorrectPositionAnswer) -> StoredPosition {
    match wire.answer {
        Some(WirePosition::Next(next)) => StoredPosition::Next(Offset::new(next)),
        Some(WirePosition::Nowhere(_)) => StoredPosition::Nowhere,
        Some(WirePosition::Unknown(_)) | None => StoredPosition::Unknown,
    }
}

/// The wire form of a report about partitions that no member of a group reads.
pub(crate) fn wire_unread(unread: &UnreadPartitions) -> v1::UnreadPartitions {
    let partitions = unread.partitions.iter();
    let partitions = partitions
        .map(|(stream, partition)| v1::UnreadPartition { stream_id: stream.get(), partition: partition.get() });
    v1::UnreadPartitions { group: unread.group.as_str().to_owned(), partitions: partitions.collect() }
}

/// Reads a report about partitions that no member of a group reads.
pub(crate) fn unread(wire: &v1::UnreadPartitions) -> Result<UnreadPartitions, Malformed> {
    let partition = |unread: &v1::UnreadPartition| {
        let partition = PartitionId::new(unread.partition).ok_or(Malformed { field: "partition" })?;
        Ok((StreamId::new(unread.stream_id), partition))
    };
    Ok(UnreadPartitions {
        group: GroupId::new(&wire.group).map_err(|_| Malformed { field: "group" })?,
        partitions: wire.partitions.iter().map(partition).collect::<Result<_, _>>()?,
    })
}

fn own(from: &BrokerId, claimed: &str) -> Result<BrokerId, Malformed> {
    match from.as_str() == claimed {
        true => Ok(from.clone()),
        false => Err(Malformed { field: "broker_id" }),
    }
}

fn broker(text: &str) -> Result<BrokerId, Malformed> {
    BrokerId::new(text).map_err(|_| Malformed { field: "broker_id" })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn id(text: &str) -> BrokerId {
        BrokerId::new(text).unwrap()
    }

    #[test]
    fn requests_come_out_as_they_went_in_and_speak_for_their_sender_only() {
        for (cluster_id, raft_id) in [(None, None), (Some("c".to_owned()), Some(3))] {
            let sent = Join {
                broker_id: id("a"),
                directory_id: "d".to_owned(),
                peer_address: "h:1".to_owned(),
                namespace: "n".to_owned(),
                cluster_id,
                raft_id,
                feature_levels: 1..=2,
            };
            assert_eq!(join(&id("a"), wire_join(sent.clone())), Ok(sent.clone()));
            assert_eq!(join(&id("b"), wire_join(sent)), Err(Malformed { field: "broker_id" }));
        }
        let life = BrokerLife { id: id("a"), incarnation: BrokerIncarnation::new(4) };
        let sent = Heartbeat { life, applied: LogIndex::new(5), disk: None };
        let space = Some(DiskSpace { capacity_bytes: 9, used_bytes: 0 });
        for (speed, space) in [(DiskSpeed::Normal, space), (DiskSpeed::Slow, None), (DiskSpeed::Hung, space)] {
            let sent = Heartbeat { disk: Some(Disk { speed, is_full: space.is_none(), space }), ..sent.clone() };
            assert_eq!(heartbeat(&id("a"), &wire_heartbeat(&sent)), Ok(sent));
        }
        assert_eq!(heartbeat(&id("a"), &wire_heartbeat(&sent)), Ok(sent.clone()));
        assert_eq!(heartbeat(&id("b"), &wire_heartbeat(&sent)), Err(Malformed { field: "broker_id" }));
    }

    #[test]
    fn answers_come_out_as_they_went_in() {
        let peers = BTreeMap::from([(id("a"), "h:1".to_owned()), (id("b"), "h:2".to_owned())]);
        let answers = [
            JoinAnswer::Accepted { raft_id: 3, cluster_id: "c".to_owned(), peers },
            JoinAnswer::Refused { reason: "r".to_owned() },
            JoinAnswer::Removed,
            JoinAnswer::Starting,
            JoinAnswer::AskController { address: "h:1".to_owned() },
            JoinAnswer::NoController,
        ];
        for answer in answers {
            assert_eq!(join_answer(wire_join_answer(answer.clone())), Ok(answer));
        }
        use HeartbeatAnswer::{Alive, Fenced, NotController, Removed, Superseded};
        for answer in [Alive, Fenced, Superseded, Removed, NotController] {
            assert_eq!(heartbeat_answer(&wire_heartbeat_answer(answer)), Ok(answer));
        }
        let answers = [
            ProposeAnswer::Agreed(LogIndex::new(7)),
            ProposeAnswer::Rejected(Rejection::StreamExists),
            ProposeAnswer::NotController,
            ProposeAnswer::Refused { reason: "r".to_owned() },
            ProposeAnswer::Unknown,
        ];
        for answer in answers {
            assert_eq!(propose_answer(wire_propose_answer(answer.clone())), answer);
        }
    }

    #[test]
    fn corrections_come_out_as_they_went_in() {
        let (stream, partition) = (StreamId::new(7), PartitionId::default());
        for log_end in [Some(Offset::new(9)), None] {
            let (group, goes_on_at) = (GroupId::new("g").unwrap(), Offset::new(4));
            let owner = log_end.map(|_| Owner::user("ada"));
            let sent = PositionCorrection { group, stream, partition, log_end, goes_on_at, owner };
            assert_eq!(position_correction(&wire_position_correction(&sent)), Ok(sent));
        }
        let without_group = v1::CorrectPositionRequest::default();
        assert_eq!(position_correction(&without_group), Err(Malformed { field: "group" }));
        for answer in [StoredPosition::Next(Offset::new(4)), StoredPosition::Nowhere, StoredPosition::Unknown] {
            assert_eq!(stored_position(&wire_stored_position(answer)), answer);
        }
        assert_eq!(stored_position(&v1::CorrectPositionAnswer::default()), StoredPosition::Unknown);
    }

    #[test]
    fn unread_partitions_come_out_as_they_went_in() {
        let (group, partition) = (GroupId::new("g").unwrap(), PartitionId::new(2).unwrap());
        let sent = UnreadPartitions { group, partitions: vec![(StreamId::new(7), partition)] };
        assert_eq!(unread(&wire_unread(&sent)), Ok(sent));
        assert_eq!(unread(&v1::UnreadPartitions::default()), Err(Malformed { field: "group" }));
    }

    #[test]
    fn answers_that_make_no_sense_are_no_answers() {
        assert_eq!(join_answer(v1::JoinAnswer::default()), Err(Malformed { field: "answer" }));
        let odd = v1::JoinAccepted { peers: [("a/b".to_owned(), "h:1".to_owned())].into(), ..Default::default() };
        let odd = v1::JoinAnswer { answer: Some(WireJoin::Accepted(odd)) };
        assert_eq!(join_answer(odd), Err(Malformed { field: "broker_id" }));
        assert_eq!(heartbeat_answer(&v1::HeartbeatAnswer::default()), Err(Malformed { field: "answer" }));
        assert_eq!(propose_answer(v1::ProposeAnswer::default()), ProposeAnswer::Unknown);
        let odd = v1::ProposeAnswer { answer: Some(WirePropose::Rejected("odd".into())) };
        assert_eq!(propose_answer(odd), ProposeAnswer::Unknown);
    }
}
