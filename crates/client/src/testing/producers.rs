//! The part of the scripted broker that knows producers: one log for the whole cluster, with the leader's rule.

use std::collections::{HashMap, VecDeque};

use liftbridge_commitlog::OpenBatch;
use liftbridge_proto::api::publish_async_error::Code;
use liftbridge_proto::v1::producers_server::Producers;
use liftbridge_proto::{self as proto, api as wire, v1};
use liftbridge_types::{Sequence, Stamp, message_id, refuses_duplicate};
use tonic::{Request, Response, Status};

use crate::testing::MockBroker;

const MOVED: &str = "the leadership moved: it may have been stored";

/// What goes wrong with a message or batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    None,
    /// It is judged, and the call breaks instead of the answer.
    AnswerLost,
    /// It is judged, and the answer says that it may have been stored.
    Moved,
    /// It is not looked at, and the answer says that it may have been stored.
    Dropped,
    NotLeader,
    Overloaded,
    /// It is judged, and never answered.
    Silent,
    /// It is judged, the call breaks, and the log forgets its producers.
    Forgotten,
}

#[derive(Default)]
pub(crate) struct ProducersScript {
    /// The faults of the next messages and batches.
    pub(crate) faults: VecDeque<Fault>,
    /// How many `OpenProducer` calls have come.
    pub(crate) opened_count: u64,
}

/// The messages of all partitions. A message with the value `bad` is refused.
#[derive(Default)]
pub(crate) struct Log {
    pub(crate) messages: Vec<Logged>,
    /// The id and the newest epoch of each name.
    names: HashMap<String, (u64, u32)>,
    last_id: u64,
    /// The last message that was in sequence and a duplicate by id.
    passed_over: Option<Stamp>,
}

#[derive(Clone)]
pub(crate) struct Logged {
    pub(crate) value: String,
    pub(crate) stamp: Option<Stamp>,
    id: Option<Vec<u8>>,
    expected_offset: Option<usize>,
}

enum Verdict {
    Stored { offset: usize, by_stamp: bool, by_id: bool },
    Refused(Code, &'static str, Option<Sequence>),
}

impl Logged {
    fn new<'a>(value: &[u8], headers: impl Iterator<Item = (&'a [u8], &'a [u8])>, stamp: Option<Stamp>) -> Self {
        let id = message_id(headers).unwrap().map(<[u8]>::to_vec);
        Self { value: String::from_utf8_lossy(value).into_owned(), stamp, id, expected_offset: None }
    }
}

impl Log {
    fn of_producer(&self, id: u64) -> impl DoubleEndedIterator<Item = (usize, Stamp)> {
        let stamped = self.messages.iter().enumerate().filter_map(|(offset, message)| Some((offset, message.stamp?)));
        stamped.filter(move |(_, stamp)| stamp.producer.get() == id)
    }

    fn judge_stamp(&self, stamp: Stamp) -> Option<Verdict> {
        let (id, epoch) = (stamp.producer.get(), u32::from(stamp.epoch.get()));
        if self.names.values().any(|named| named.0 == id && named.1 > epoch) {
            return Some(Verdict::Refused(Code::Fenced, proto::FENCED, None));
        }
        let is_same = |(_, known): &(usize, Stamp)| (known.epoch, known.sequence) == (stamp.epoch, stamp.sequence);
        if let Some((offset, _)) = self.of_producer(id).find(is_same) {
            return Some(Verdict::Stored { offset, by_stamp: true, by_id: false });
        }
        let follows_passed_over = self
            .passed_over
            .is_some_and(|passed| passed.producer == stamp.producer && Some(passed.sequence) == stamp.after);
        let Some((_, last)) = self.of_producer(id).next_back() else {
            let is_known = stamp.after.is_none() || follows_passed_over;
            return (!is_known).then_some(Verdict::Refused(Code::UnknownProducer, proto::UNKNOWN_PRODUCER, None));
        };
        let follows = match stamp.after {
            Some(after) => stamp.sequence.is_after(last.sequence) && (after == last.sequence || follows_passed_over),
            None => stamp.epoch > last.epoch,
        };
        (!follows).then_some(Verdict::Refused(Code::OutOfSequence, proto::OUT_OF_SEQUENCE, Some(last.sequence)))
    }

    fn append(&mut self, messages: Vec<Logged>) -> Verdict {
        if messages.iter().any(|message| message.value == "bad") {
            return Verdict::Refused(Code::BadRequest, "too large", None);
        }
        if let Some(verdict) = messages[0].stamp.and_then(|stamp| self.judge_stamp(stamp)) {
            return verdict;
        }
        if messages[0].expected_offset.is_some_and(|expected| expected != self.messages.len()) {
            return Verdict::Refused(Code::IncorrectOffset, "incorrect expected offset", None);
        }
        let known = |new: &Logged| self.messages.iter().position(|old| old.id.is_some() && old.id == new.id);
        match messages.iter().find_map(known) {
            Some(_) if messages.len() > 1 => Verdict::Refused(Code::BadRequest, proto::PARTLY_STORED, None),
            Some(offset) => {
                self.passed_over = messages[0].stamp;
                Verdict::Stored { offset, by_stamp: false, by_id: true }
            }
            None => {
                let offset = self.messages.len();
                self.messages.extend(messages);
                self.passed_over = None;
                Verdict::Stored { offset, by_stamp: false, by_id: false }
            }
        }
    }
}

impl Verdict {
    fn into_answer(self, refuses_duplicate: bool) -> (Option<wire::Ack>, Option<wire::PublishAsyncError>) {
        let error = |code: Code, text: &str, last: Option<Sequence>| wire::PublishAsyncError {
            code: code.into(),
            message: text.to_owned(),
            last_sequence: last.map(Sequence::get),
            ..Default::default()
        };
        match self {
            Self::Refused(code, text, last) => (Some(wire::Ack::default()), Some(error(code, text, last))),
            Self::Stored { offset, by_stamp, by_id } => {
                let (offset, duplicate) = (offset.try_into().unwrap(), by_stamp || by_id);
                let ack = wire::Ack { offset, duplicate, duplicate_id: by_id, ..wire::Ack::default() };
                (Some(ack), (by_stamp || (by_id && refuses_duplicate)).then(|| error(Code::Duplicate, "stored", None)))
            }
        }
    }
}

fn stamp_of(stamp: wire::ProducerStamp) -> Stamp {
    Stamp::from_wire((stamp.id, stamp.epoch, stamp.sequence), stamp.after, stamp.first).unwrap()
}

fn pairs(headers: &HashMap<String, bytes::Bytes>) -> impl Iterator<Item = (&[u8], &[u8])> {
    headers.iter().map(|(name, value)| (name.as_bytes(), &value[..]))
}

impl MockBroker {
    /// Starts a broker with the stream `foo`, in a cluster that knows producers.
    pub(crate) async fn start_with_log() -> Self {
        let broker = Self::start().await;
        broker.has_stream("foo", 1);
        broker.cluster().log = Some(Log::default());
        broker
    }

    pub(crate) fn log(&self) -> parking_lot::MappedMutexGuard<'_, Log> {
        parking_lot::MutexGuard::map(self.cluster(), |cluster| cluster.log.as_mut().unwrap())
    }

    /// The values in the log.
    pub(crate) fn logged(&self) -> Vec<String> {
        self.log().messages.iter().map(|message| message.value.clone()).collect()
    }

    /// Appends with the next fault. `None` = no answer.
    fn append_with_fault(&self, messages: Vec<Logged>) -> Option<Result<Verdict, Status>> {
        let fault = self.script().producers.faults.pop_front().unwrap_or(Fault::None);
        let failed = |text| Some(Ok(Verdict::Refused(Code::Internal, text, None)));
        let verdict = match fault {
            _ if self.script().is_frozen => return None,
            Fault::NotLeader => return failed("Server not partition leader"),
            Fault::Overloaded => return failed("server is overloaded"),
            Fault::Dropped => return failed(MOVED),
            _ => self.log().append(messages),
        };
        if fault == Fault::Forgotten {
            self.log().messages.iter_mut().for_each(|message| message.stamp = None);
        }
        match fault {
            Fault::AnswerLost | Fault::Forgotten => Some(Err(Status::unavailable(MOVED))),
            Fault::Moved => failed(MOVED),
            Fault::Silent => None,
            _ => Some(Ok(verdict)),
        }
    }

    pub(super) fn publish_to_log(
        &self,
        request: wire::PublishRequest,
    ) -> Option<Result<wire::PublishResponse, Status>> {
        let message = Logged::new(&request.value, pairs(&request.headers), request.producer.map(stamp_of));
        let message = Logged { expected_offset: request.expected_offset.try_into().ok(), ..message };
        Some(self.append_with_fault(vec![message])?.map(|verdict| {
            let (ack, async_error) = verdict.into_answer(refuses_duplicate(pairs(&request.headers)));
            wire::PublishResponse { ack, async_error, correlation_id: request.correlation_id }
        }))
    }

    pub(super) fn append_to_log(&self, request: &v1::AppendRequest) -> Option<Result<v1::AppendResponse, Status>> {
        let batch = OpenBatch::parse(&request.batch).unwrap();
        let stamp = batch.header().producer.map(|stamp| {
            Stamp::from_wire((stamp.id, stamp.epoch.into(), stamp.base_sequence), request.after, request.first).unwrap()
        });
        let records = (0..).zip(batch.records());
        let messages =
            records.map(|(at, record)| Logged::new(record.value(), record.headers(), stamp.map(|it| it.plus(at))));
        Some(self.append_with_fault(messages.collect())?.and_then(|verdict| match verdict {
            Verdict::Stored { offset, by_stamp, by_id } => {
                let (base_offset, duplicate) = (offset as u64, by_stamp || by_id);
                Ok(v1::AppendResponse { base_offset, duplicate, duplicate_id: by_id, ..Default::default() })
            }
            Verdict::Refused(_, MOVED, _) => Err(Status::deadline_exceeded(MOVED)),
            Verdict::Refused(code, text, last) => {
                let mut status = Status::invalid_argument(text);
                let how = if code == Code::Internal { proto::NOT_STORED_YET } else { proto::NOT_STORED_REFUSED };
                status.metadata_mut().insert(proto::NOT_STORED, how.parse().unwrap());
                status.metadata_mut().insert(proto::REASON, text.parse().unwrap());
                if let Some(last) = last {
                    status.metadata_mut().insert(proto::LAST_SEQUENCE, last.get().into());
                }
                Err(status)
            }
        }))
    }
}

#[tonic::async_trait]
impl Producers for MockBroker {
    async fn open_producer(
        &self,
        request: Request<v1::OpenProducerRequest>,
    ) -> Result<Response<v1::OpenProducerResponse>, Status> {
        self.script().producers.opened_count += 1;
        let mut cluster = self.cluster();
        let log = cluster.log.as_mut().ok_or_else(|| Status::unimplemented("unknown service"))?;
        log.last_id += 1;
        let (id, epoch) = match request.into_inner().name {
            name if name.is_empty() => (log.last_id, 0),
            name => *log.names.entry(name).and_modify(|named| named.1 += 1).or_insert((log.last_id, 0)),
        };
        Ok(Response::new(v1::OpenProducerResponse { id, epoch }))
    }

    async fn publish_batch(
        &self,
        request: Request<v1::PublishBatchRequest>,
    ) -> Result<Response<v1::PublishBatchResponse>, Status> {
        let request = request.into_inner();
        let stamp = |at| request.producer.map(|first| stamp_of(first).plus(at));
        let messages =
            (0..).zip(&request.messages).map(|(at, it)| Logged::new(&it.value, pairs(&it.headers), stamp(at)));
        let Some(verdict) = self.append_with_fault(messages.collect()) else { return std::future::pending().await };
        match verdict? {
            Verdict::Refused(Code::BadRequest, text, _) => Err(Status::invalid_argument(text)),
            Verdict::Refused(_, MOVED, _) => Err(Status::deadline_exceeded(MOVED)),
            Verdict::Refused(Code::Internal, text, _) => Err(Status::failed_precondition(text)),
            verdict => {
                let (ack, error) = verdict.into_answer(false);
                Ok(Response::new(v1::PublishBatchResponse { ack, error }))
            }
        }
    }

    async fn describe_producers(
        &self,
        request: Request<v1::DescribeProducersRequest>,
    ) -> Result<Response<v1::DescribeProducersResponse>, Status> {
        let (log, only) = (self.log(), request.into_inner().producer_id);
        let describe = |id| {
            let (offset, stamp) = log.of_producer(id).next_back()?;
            let (epoch, last_sequence, last_offset) = (stamp.epoch.get().into(), stamp.sequence.get(), offset as u64);
            Some(v1::DescribedProducer { id, epoch, last_sequence, last_offset, committed: true, ..Default::default() })
        };
        let producers =
            (1..=log.last_id).filter(|id| only.is_none_or(|only| only == *id)).filter_map(describe).collect();
        Ok(Response::new(v1::DescribeProducersResponse { producers, ..Default::default() }))
    }
}
