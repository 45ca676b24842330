//! Converts single reads that a server passes on to the leader of their partition, and their answers.

use std::time::Duration;

use liftbridge_broker::{Fetch, FetchError, FetchGoal, Fetched, Isolation, Record, StartPosition};
use liftbridge_proto::v1::fetch_request::{Goal, Start};
use liftbridge_proto::{api, v1};
use liftbridge_types::{LeaderEpoch, Offset, PartitionId, StreamId, StreamName, Timestamp};

use super::Malformed;
use super::publish::{headers, wire_headers};

/// The wire form of a read.
pub(crate) fn wire_fetch(fetch: &Fetch) -> v1::FetchRequest {
    v1::FetchRequest {
        stream: fetch.stream.as_str().to_owned(),
        stream_id: fetch.stream_id.get(),
        partition: fetch.partition.get(),
        start: match fetch.start {
            StartPosition::NewOnly => None,
            StartPosition::Offset(offset) => Some(Start::Offset(offset)),
            StartPosition::Timestamp(time) => Some(Start::Time(time.as_nanos())),
            StartPosition::Earliest => Some(Start::Earliest(true)),
            StartPosition::Latest => Some(Start::Latest(true)),
        },
        isolation: match fetch.isolation {
            Isolation::ReadCommitted => api::Isolation::ReadCommitted.into(),
            Isolation::ReadUncommitted => api::Isolation::ReadUncommitted.into(),
        },
        records_max: if let FetchGoal::Few(count) = fetch.goal { Some(count) } else { None },
        goal: match fetch.goal {
            FetchGoal::Position => None,
            FetchGoal::EndOfEpoch(epoch) => Some(Goal::EndOfEpoch(epoch.get())),
            FetchGoal::Records | FetchGoal::Few(_) => Some(Goal::Records(true)),
            FetchGoal::Wait(wait) => Some(Goal::WaitMillis(u32::try_from(wait.as_millis()).unwrap_or(u32::MAX))),
        },
    }
}

/// The read that another server asks for.
pub(crate) fn fetch(wire: &v1::FetchRequest) -> Result<Fetch, Malformed> {
    Ok(Fetch {
        stream: StreamName::new(&wire.stream).map_err(|_| Malformed { field: "stream" })?,
        stream_id: StreamId::new(wire.stream_id),
        partition: PartitionId::new(wire.partition).ok_or(Malformed { field: "partition" })?,
        start: match wire.start {
            None => StartPosition::NewOnly,
            Some(Start::Offset(offset)) => StartPosition::Offset(offset),
            Some(Start::Time(nanos)) => StartPosition::Timestamp(Timestamp::from_nanos(nanos)),
            Some(Start::Earliest(_)) => StartPosition::Earliest,
            Some(Start::Latest(_)) => StartPosition::Latest,
        },
        isolation: match wire.isolation() {
            api::Isolation::ReadCommitted => Isolation::ReadCommitted,
            api::Isolation::ReadUncommitted => Isolation::ReadUncommitted,
        },
        goal: match wire.goal {
            None => FetchGoal::Position,
            Some(Goal::EndOfEpoch(epoch)) => FetchGoal::EndOfEpoch(LeaderEpoch::new(epoch)),
            Some(Goal::Records(_)) => wire.records_max.map_or(FetchGoal::Records, FetchGoal::Few),
            Some(Goal::WaitMillis(millis)) => FetchGoal::Wait(Duration::from_millis(millis.into())),
        },
    })
}

/// The wire form of the answer to a read.
pub(crate) fn wire_fetch_answer(answer: Result<Fetched, FetchError>) -> v1::FetchAnswer {
    let Fetched { start, records, next, is_damaged, high_watermark, leader_epoch } = match answer {
        Ok(fetched) => fetched,
        Err(error) => return v1::FetchAnswer { refusal: Some(error.to_string()), ..v1::FetchAnswer::default() },
    };
    let record = |Record { offset, time, key, value, headers }| v1::FetchedRecord {
        offset: offset.get(),
        time: time.as_nanos(),
        key,
        value,
        headers: wire_headers(headers),
    };
    let (start, next, high_watermark) = (start.get(), next.get(), high_watermark.get());
    v1::FetchAnswer {
        refusal: None,
        start,
        next,
        is_damaged,
        high_watermark,
        leader_epoch: leader_epoch.map(LeaderEpoch::get),
        records: records.into_iter().map(record).collect(),
    }
}

/// The leader's answer to a read.
pub(crate) fn fetch_answer(wire: v1::FetchAnswer) -> Result<Fetched, FetchError> {
    wire.refusal.map_or(Ok(()), |reason| Err(FetchError::Unavailable { reason }))?;
    let record = |v1::FetchedRecord { offset, time, key, value, headers: wire }| Record {
        offset: Offset::new(offset),
        time: Timestamp::from_nanos(time),
        key,
        value,
        headers: headers(wire),
    };
    Ok(Fetched {
        start: Offset::new(wire.start),
        records: wire.records.into_iter().map(record).collect(),
        next: Offset::new(wire.next),
        is_damaged: wire.is_damaged,
        high_watermark: Offset::new(wire.high_watermark),
        leader_epoch: wire.leader_epoch.map(LeaderEpoch::new),
    })
}

#[cfg(test)]
mod tests {
    use liftbridge_types::Header;

    use super::*;

    #[test]
    fn reads_and_answers_arrive_as_they_were_sent() {
        use StartPosition::{Earliest, Latest, NewOnly};
        let starts = [NewOnly, Earliest, Latest, StartPosition::Offset(0), StartPosition::Timestamp(Timestamp::EPOCH)];
        let epoch = LeaderEpoch::new(6);
        let goals = [
            FetchGoal::EndOfEpoch(epoch),
            FetchGoal::Position,
            FetchGoal::Records,
            FetchGoal::Few(2),
            FetchGoal::Wait(Duration::ZERO),
        ];
        for (start, goal) in starts.into_iter().zip(goals.into_iter().cycle()) {
            let (stream, partition) = (StreamName::new("s").unwrap(), PartitionId::new(3).unwrap());
            let isolation = if start == Latest { Isolation::ReadUncommitted } else { Isolation::ReadCommitted };
            let sent = Fetch { stream, stream_id: StreamId::new(7), partition, start, isolation, goal };
            assert_eq!(fetch(&wire_fetch(&sent)), Ok(sent));
        }
        let [start, offset, next, high_watermark] = [1, 2, 3, 4].map(Offset::new);
        let headers = vec![Header { name: "h".into(), value: "1".into() }];
        let record =
            Record { offset, time: Timestamp::from_nanos(5), key: Some("".into()), value: "v".into(), headers };
        let fetched =
            Fetched { start, records: vec![record], next, is_damaged: true, high_watermark, leader_epoch: Some(epoch) };
        for answer in [Ok(fetched), Err(FetchError::unavailable(&"no leader"))] {
            assert_eq!(fetch_answer(wire_fetch_answer(answer.clone())), answer);
        }
    }
}
