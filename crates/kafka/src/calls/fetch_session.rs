//! Fetch sessions (KIP-227). The server remembers the partitions of a consumer. A request then names only those whose
//! offsets have changed, and a response only those with news.
//!
//! A session belongs to its connection, and ends with it. So no client can reach another one's, and none expires.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use liftbridge_kafka_codec::messages::fetch::{FetchPartition, FetchTopic, PartitionData, Request, Response};
use liftbridge_kafka_codec::{ErrorCode, Records, Uuid};

/// The memory for all sessions of a server. A consumer that finds no room does without one.
const BYTES_MAX: usize = 64 * 1024 * 1024;
/// The memory of a topic besides its name, and of a partition.
const TOPIC_BYTES: usize = 1024;
const PARTITION_BYTES: usize = 160;
/// For fewer partitions, a session costs more than it saves.
const PARTITIONS_MIN: usize = 8;
/// The epoch of a request that asks for a new session.
const FIRST_EPOCH: i32 = 0;

/// The bytes that the sessions of a server take.
#[derive(Clone, Debug, Default)]
pub(crate) struct SessionBytes(Arc<AtomicUsize>);

/// The session of one connection. It has no topics while there is none.
#[derive(Debug, Default)]
pub(crate) struct FetchSession {
    /// That of the present session, or of the last one.
    id: i32,
    next_epoch: i32,
    topics: BTreeMap<Topic, BTreeMap<i32, Kept>>,
    /// The last place in the line of partitions.
    last_place: u64,
    bytes: usize,
    all_bytes: SessionBytes,
}

/// A request has either the name or the id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Topic {
    name: String,
    id: Uuid,
}

#[derive(Debug)]
struct Kept {
    asked: FetchPartition,
    /// The high watermark, the last stable offset and the start of the log in the last response without an error.
    told: Option<[i64; 3]>,
    /// A partition that has given records goes to the end. So a full response starves none.
    place: u64,
}

impl FetchSession {
    pub(crate) fn new(all_bytes: &SessionBytes) -> Self {
        let (id, next_epoch, topics, last_place, bytes) = Default::default();
        Self { id, next_epoch, topics, last_place, bytes, all_bytes: all_bytes.clone() }
    }

    /// Gives a request of a session all its partitions. After an error, the client begins with a full request.
    pub(super) fn complete(&mut self, request: &mut Request) -> Result<(), ErrorCode> {
        if request.session_epoch <= FIRST_EPOCH {
            self.end();
            let count: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
            if request.session_epoch == FIRST_EPOCH && count >= PARTITIONS_MIN {
                (self.id, self.next_epoch) = (after(self.id), 1);
                self.change(request);
            }
            return Ok(());
        }
        if self.topics.is_empty() || request.session_id != self.id {
            return Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
        }
        if request.session_epoch != self.next_epoch {
            return Err(ErrorCode::INVALID_FETCH_SESSION_EPOCH);
        }
        self.next_epoch = after(self.next_epoch);
        self.change(request).then_some(()).ok_or(ErrorCode::FETCH_SESSION_ID_NOT_FOUND)?;
        request.topics = self.in_line();
        Ok(())
    }

    /// Notes what a response tells. Unless it is the first one, it keeps only the partitions with news.
    pub(super) fn shorten(&mut self, response: &mut Response) {
        if self.topics.is_empty() {
            return;
        }
        response.session_id = self.id;
        for topic in &mut response.responses {
            let Some(kept) = self.topics.get_mut(&Topic { name: topic.topic.clone(), id: topic.topic_id }) else {
                continue;
            };
            topic.partitions.retain(|data| {
                kept.get_mut(&data.partition_index).is_none_or(|it| it.tell(data, &mut self.last_place))
            });
        }
        response.responses.retain(|topic| !topic.partitions.is_empty());
    }

    /// Adds and removes partitions. Returns false, and ends the session, if the server has no room for it.
    fn change(&mut self, request: &Request) -> bool {
        let added = request.topics.iter().map(|it| bytes_of(&it.topic, it.partitions.len())).sum::<usize>();
        // Before anything is copied, as if all were new.
        if self.all_bytes.0.load(Ordering::Relaxed).saturating_add(added) > BYTES_MAX {
            self.end();
            return false;
        }
        for topic in &request.topics {
            let kept = self.topics.entry(Topic { name: topic.topic.clone(), id: topic.topic_id }).or_default();
            for asked in &topic.partitions {
                self.last_place += 1;
                let new = Kept { asked: asked.clone(), told: None, place: self.last_place };
                kept.entry(asked.partition).and_modify(|it| it.asked.clone_from(asked)).or_insert(new);
            }
        }
        for topic in &request.forgotten_topics_data {
            if let Some(kept) = self.topics.get_mut(&Topic { name: topic.topic.clone(), id: topic.topic_id }) {
                for partition in &topic.partitions {
                    kept.remove(partition);
                }
            }
        }
        self.topics.retain(|_, kept| !kept.is_empty());
        self.count_bytes();
        true
    }

    fn in_line(&self) -> Vec<FetchTopic> {
        let mut all =
            Vec::from_iter(self.topics.iter().flat_map(|(topic, kept)| kept.values().map(move |it| (topic, it))));
        all.sort_unstable_by_key(|(_, kept)| kept.place);
        let entry = |run: &[(&Topic, &Kept)]| FetchTopic {
            topic: run[0].0.name.clone(),
            topic_id: run[0].0.id,
            partitions: run.iter().map(|(_, kept)| kept.asked.clone()).collect(),
        };
        all.chunk_by(|(one, _), (next, _)| std::ptr::eq(*one, *next)).map(entry).collect()
    }

    fn end(&mut self) {
        if !self.topics.is_empty() {
            self.topics.clear();
            self.count_bytes();
        }
    }

    fn count_bytes(&mut self) {
        let bytes = self.topics.iter().map(|(topic, kept)| bytes_of(&topic.name, kept.len())).sum();
        self.all_bytes.0.fetch_add(bytes, Ordering::Relaxed);
        self.all_bytes.0.fetch_sub(std::mem::replace(&mut self.bytes, bytes), Ordering::Relaxed);
    }
}

impl Drop for FetchSession {
    fn drop(&mut self) {
        self.end();
    }
}

impl Kept {
    /// Returns whether the consumer needs the data.
    fn tell(&mut self, data: &PartitionData, last_place: &mut u64) -> bool {
        let has_records = matches!(&data.records, Records::Batches(batches) if !batches.is_empty());
        if has_records {
            *last_place += 1;
            self.place = *last_place;
        }
        let ends = (data.error_code == ErrorCode::NONE).then_some([
            data.high_watermark,
            data.last_stable_offset,
            data.log_start_offset,
        ]);
        std::mem::replace(&mut self.told, ends) != ends
            || ends.is_none()
            || has_records
            || data.preferred_read_replica >= 0
    }
}

/// The name counts for each partition, because a request may get a copy of it for each.
fn bytes_of(topic: &str, partition_count: usize) -> usize {
    TOPIC_BYTES + partition_count.saturating_mul(PARTITION_BYTES + topic.len())
}

/// Ids and epochs are positive.
fn after(number: i32) -> i32 {
    number.checked_add(1).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use liftbridge_commitlog::kafka::KafkaBatch;
    use liftbridge_kafka_codec::messages::fetch::{FetchableTopicResponse, ForgottenTopic};

    use super::*;

    fn request(session_epoch: i32, partitions: Range<i32>) -> Request {
        let partitions =
            partitions.map(|partition| FetchPartition { partition, ..FetchPartition::default() }).collect();
        let topics = vec![FetchTopic { topic: "t".to_owned(), partitions, ..FetchTopic::default() }];
        Request { session_id: 1, session_epoch, topics, ..Request::default() }
    }

    /// The partitions that are read, and those in the response.
    fn exchange(session: &mut FetchSession, mut request: Request, news: impl Fn(&mut PartitionData)) -> [Vec<i32>; 2] {
        session.complete(&mut request).unwrap();
        let read = Vec::from_iter(request.topics.iter().flat_map(|it| &it.partitions).map(|it| it.partition));
        let mut partitions =
            Vec::from_iter(read.iter().map(|it| PartitionData { partition_index: *it, ..PartitionData::default() }));
        partitions.iter_mut().for_each(news);
        let responses =
            vec![FetchableTopicResponse { topic: "t".to_owned(), partitions, ..FetchableTopicResponse::default() }];
        let mut response = Response { responses, ..Response::default() };
        session.shorten(&mut response);
        [read, response.responses.iter().flat_map(|it| &it.partitions).map(|it| it.partition_index).collect()]
    }

    #[test]
    fn a_response_has_only_news_and_a_partition_with_records_goes_to_the_end_of_the_line() {
        let (mut session, all) = (FetchSession::default(), Vec::from_iter(0..8));
        assert_eq!(exchange(&mut session, request(0, 0..8), |_| {}), [all.clone(), all.clone()]);
        assert_eq!(exchange(&mut session, request(1, 0..0), |_| {}), [all.clone(), vec![]]);
        let news = |data: &mut PartitionData| match data.partition_index {
            1 => data.records = Records::Batches(vec![KafkaBatch::gap(0, 0, 0)]),
            2 => data.high_watermark = 9,
            3 => data.error_code = ErrorCode::NOT_LEADER_OR_FOLLOWER,
            _ => {}
        };
        assert_eq!(exchange(&mut session, request(2, 0..0), news), [all, vec![1, 2, 3]]);
        let forgotten = ForgottenTopic { topic: "t".to_owned(), partitions: vec![0, 4], ..ForgottenTopic::default() };
        let changed = Request { forgotten_topics_data: vec![forgotten], ..request(3, 7..9) };
        assert_eq!(exchange(&mut session, changed, news), [vec![2, 3, 5, 6, 7, 1, 8], vec![3, 1, 8]]);
    }

    #[test]
    fn a_wrong_id_or_epoch_is_refused_and_a_full_request_ends_the_session() {
        let mut session = FetchSession::default();
        session.complete(&mut request(0, 0..8)).unwrap();
        assert_eq!(session.complete(&mut request(2, 0..0)), Err(ErrorCode::INVALID_FETCH_SESSION_EPOCH));
        let mut other = Request { session_id: 2, ..request(1, 0..0) };
        assert_eq!(session.complete(&mut other), Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND));
        session.complete(&mut request(-1, 0..8)).unwrap();
        assert_eq!(session.complete(&mut request(1, 0..0)), Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND));
    }

    #[test]
    fn a_consumer_without_room_gets_no_session_until_another_one_has_ended() {
        let all_bytes = SessionBytes::default();
        let [mut first, mut second] = [(); 2].map(|()| FetchSession::new(&all_bytes));
        let has_session = |session: &mut FetchSession| {
            session.complete(&mut request(0, 0..250_000)).is_ok() && !session.topics.is_empty()
        };
        assert!(has_session(&mut first) && !has_session(&mut second));
        drop(first);
        assert!(has_session(&mut second));
    }
}
