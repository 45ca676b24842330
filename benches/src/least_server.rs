//! The least program that takes Kafka's produce requests and syncs them before the ack. It shows rates that the
//! machine allows, and its flags try other ways to the disk.
//!
//! It checks nothing, and cannot be read. All partitions share one file, which gets each request once for each replica.
//! Each connection has a thread that writes. Another thread syncs and answers all that have come meanwhile.

use std::fs::File;
use std::io::{BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use clap::{Parser, ValueEnum};
use futures_util::FutureExt as _;
use liftbridge_kafka_codec::messages::{
    api_versions, create_topics, delete_topics, init_producer_id, list_offsets, metadata, produce,
};
use liftbridge_kafka_codec::{APIS, Call, Frame, Reader, RequestHeader};
use parking_lot::{Condvar, Mutex};

use crate::Failure;

/// Later versions of `Produce` name topics by their ids.
const VERSION_MAX: i16 = 9;
const REQUEST_BYTES_MAX: usize = 128 * 1024 * 1024;
const RING_BYTES: u32 = 128 * 1024 * 1024;

/// Takes Kafka's produce requests, and syncs them before the ack. For `ratios versus --least`.
#[derive(Debug, Parser)]
struct Arguments {
    /// The address to listen on.
    #[arg(long, default_value = "127.0.0.1:29092")]
    listen: SocketAddr,
    /// Where the requests go.
    #[arg(long, value_enum, default_value_t = Disk::Growing)]
    disk: Disk,
    /// How many syncs may run at a time.
    #[arg(long, default_value_t = 1)]
    syncers: usize,
    /// Where its file is. The file has no name.
    directory: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Disk {
    /// To the end of a file, as in a log.
    Growing,
    /// Over the oldest requests, so that no sync writes metadata. A real log would have to write them once more.
    Ring,
    /// Nowhere. No server can be faster with this client.
    None,
}

struct Server {
    address: SocketAddr,
    disk: Disk,
    file: File,
    state: Mutex<State>,
    written: Condvar,
    /// How many rounds have their answers. Clients expect them in order.
    answered_rounds: Mutex<u64>,
    answered: Condvar,
}

#[derive(Default)]
struct State {
    /// The last one that was created.
    topic: create_topics::CreatableTopic,
    waiting: Vec<Answer>,
    position: u64,
    begun_rounds: u64,
}

struct Answer {
    client: Arc<TcpStream>,
    frame: Frame,
}

/// Serves until the process is killed.
///
/// # Errors
/// When it cannot listen, or the disk fails.
pub fn run() -> Result<(), Failure> {
    let Arguments { listen, disk, syncers, directory } = Arguments::parse();
    let (listener, file) = (TcpListener::bind(listen)?, tempfile::tempfile_in(directory)?);
    let address = listener.local_addr()?;
    if disk == Disk::Ring {
        std::io::copy(&mut std::io::repeat(0).take(RING_BYTES.into()), &mut &file)?;
        file.sync_data()?;
    }
    let (state, written, answered_rounds, answered) = Default::default();
    let server = Arc::new(Server { address, disk, file, state, written, answered_rounds, answered });
    let (failed, failures) = std::sync::mpsc::channel();
    for (server, failed) in std::iter::repeat_n((Arc::clone(&server), failed), syncers) {
        std::thread::spawn(move || failed.send(server.sync_and_answer()));
    }
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let server = Arc::clone(&server);
            // A client that leaves ends its thread with an error.
            std::thread::spawn(move || server.serve(&Arc::new(client)));
        }
    });
    failures.recv()?
}

impl Server {
    fn sync_and_answer(&self) -> Result<(), Failure> {
        loop {
            let mut state = self.state.lock();
            self.written.wait_while(&mut state, |state| state.waiting.is_empty());
            let waiting = std::mem::take(&mut state.waiting);
            let round = state.begun_rounds;
            state.begun_rounds += 1;
            drop(state);
            self.file.sync_data()?;
            let mut answered_rounds = self.answered_rounds.lock();
            self.answered.wait_while(&mut answered_rounds, |count| *count < round);
            for run in waiting.chunk_by(|one, other| Arc::ptr_eq(&one.client, &other.client)) {
                let _ = send(&run[0].client, &Vec::from_iter(run.iter().map(|it| it.frame.clone())));
            }
            *answered_rounds += 1;
            self.answered.notify_all();
        }
    }

    fn serve(&self, client: &Arc<TcpStream>) -> Result<(), Failure> {
        client.set_nodelay(true)?;
        let (mut source, mut spare) = (BufReader::new(&**client), BytesMut::new());
        loop {
            let mut length = [0; 4];
            source.read_exact(&mut length)?;
            spare.resize(REQUEST_BYTES_MAX.min(u32::from_be_bytes(length) as usize), 0);
            source.read_exact(&mut spare)?;
            let request = spare.freeze();
            let (header, mut reader) = RequestHeader::decode(request.clone())?;
            if header.key == produce::Request::API.key {
                let frame = answer(&header, &mut reader, acks)?;
                self.store(&request, Answer { client: Arc::clone(client), frame })?;
            } else {
                send(client, &[self.answer_other(&header, &mut reader)?])?;
            }
            drop(reader);
            spare = request.try_into_mut().unwrap_or_default();
        }
    }

    fn store(&self, request: &Bytes, answer: Answer) -> Result<(), Failure> {
        if self.disk == Disk::None {
            return Ok(send(&answer.client, &[answer.frame])?);
        }
        let mut state = self.state.lock();
        for _ in 0..state.topic.replication_factor {
            if self.disk == Disk::Ring && state.position + request.len() as u64 > RING_BYTES.into() {
                state.position = 0;
            }
            self.file.write_all_at(request, state.position)?;
            state.position += request.len() as u64;
        }
        state.waiting.push(answer);
        drop(state);
        self.written.notify_one();
        Ok(())
    }

    fn answer_other(&self, header: &RequestHeader, reader: &mut Reader) -> Result<Frame, Failure> {
        let State { topic, position, .. } = &mut *self.state.lock();
        match header.key {
            key if key == api_versions::Request::API.key => answer(header, reader, versions),
            key if key == metadata::Request::API.key => {
                answer(header, reader, |_: metadata::Request| described(self.address, topic))
            }
            key if key == list_offsets::Request::API.key => answer(header, reader, ends),
            key if key == init_producer_id::Request::API.key => {
                answer(header, reader, |_: init_producer_id::Request| init_producer_id::Response {
                    producer_id: 1,
                    ..Default::default()
                })
            }
            key if key == create_topics::Request::API.key => {
                answer(header, reader, |mut asked: create_topics::Request| {
                    *topic = asked.topics.pop().unwrap_or_default();
                    create_topics::Response { topics: vec![Default::default()], ..Default::default() }
                })
            }
            key if key == delete_topics::Request::API.key => {
                if self.disk == Disk::Growing {
                    self.file.set_len(0)?;
                    *position = 0;
                }
                answer(header, reader, |_: delete_topics::Request| delete_topics::Response {
                    responses: vec![Default::default()],
                    ..Default::default()
                })
            }
            key => Err(format!("the request {key} is not offered").into()),
        }
    }
}

fn answer<C: Call>(
    header: &RequestHeader,
    reader: &mut Reader,
    respond: impl FnOnce(C) -> C::Response,
) -> Result<Frame, Failure> {
    Ok(header.response::<C>(&respond(header.body(reader)?)))
}

fn send(mut client: &TcpStream, frames: &[Frame]) -> std::io::Result<()> {
    let mut bytes = Vec::new();
    Frame::write_all(frames, &mut bytes).now_or_never().expect("a vector never waits")?;
    client.write_all(&bytes)
}

fn versions(_: api_versions::Request) -> api_versions::Response {
    let api_keys = APIS.iter().map(|api| api_versions::ApiVersion {
        api_key: api.key,
        min_version: *api.versions.start(),
        max_version: VERSION_MAX.min(*api.versions.end()),
    });
    api_versions::Response { api_keys: api_keys.collect(), ..Default::default() }
}

fn described(address: SocketAddr, topic: &create_topics::CreatableTopic) -> metadata::Response {
    let (host, port) = (address.ip().to_string(), address.port().into());
    let partition = |partition_index| metadata::MetadataResponsePartition { partition_index, ..Default::default() };
    let (name, partitions) = (Some(topic.name.clone()), (0..topic.num_partitions).map(partition).collect());
    metadata::Response {
        brokers: vec![metadata::MetadataResponseBroker { host, port, ..Default::default() }],
        controller_id: 0,
        topics: vec![metadata::MetadataResponseTopic { name, partitions, ..Default::default() }],
        ..Default::default()
    }
}

fn ends(request: list_offsets::Request) -> list_offsets::Response {
    let partition = |asked: &list_offsets::ListOffsetsPartition| list_offsets::ListOffsetsPartitionResponse {
        partition_index: asked.partition_index,
        ..Default::default()
    };
    let topics = request.topics.into_iter().map(|topic| list_offsets::ListOffsetsTopicResponse {
        partitions: topic.partitions.iter().map(partition).collect(),
        name: topic.name,
    });
    list_offsets::Response { topics: topics.collect(), ..Default::default() }
}

fn acks(request: produce::Request) -> produce::Response {
    let partition = |sent: &produce::PartitionProduceData| produce::PartitionProduceResponse {
        index: sent.index,
        ..Default::default()
    };
    let responses = request.topic_data.into_iter().map(|topic| produce::TopicProduceResponse {
        partition_responses: topic.partition_data.iter().map(partition).collect(),
        name: topic.name,
        topic_id: topic.topic_id,
    });
    produce::Response { responses: responses.collect(), ..Default::default() }
}
