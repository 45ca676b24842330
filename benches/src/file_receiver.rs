//! Does the least work that a follower could do. It receives data over the same call as a follower, from a process
//! that stands in for the leader, writes it to a file and syncs from time to time. The limits of the connection are
//! those between servers.

use std::fs::File;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;

use futures_util::{Stream, StreamExt as _, stream};
use liftbridge_proto::v1;
use liftbridge_proto::v1::link_message::Message;
use liftbridge_proto::v1::peer_server::{Peer, PeerServer};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};

use crate::Failure;

/// The most bytes that may be received but not synced. A leader does not send more to a follower before the follower
/// has confirmed them.
const UNSYNCED_BYTES_MAX: usize = 2 * 1024 * 1024;
pub(crate) const STREAM_WINDOW_BYTES: u32 = 8 * 1024 * 1024;
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 16 * 1024 * 1024;
const FRAME_BYTES_MAX: u32 = 64 * 1024;
/// Larger than any message.
const MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Serves until the process is killed. Prints the address in one line.
///
/// # Errors
/// If it cannot listen.
pub fn run(file: &Path) -> Result<(), Failure> {
    let receiver = Receiver(Arc::new(File::create(file)?));
    tokio::runtime::Runtime::new()?.block_on(async {
        let listener = TcpListener::bind(SocketAddr::from(([127, 0, 0, 1], 0))).await?;
        println!("file-receiver ready: grpc={}", listener.local_addr()?);
        Server::builder()
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(FRAME_BYTES_MAX)
            .add_service(PeerServer::new(receiver).max_decoding_message_size(MESSAGE_BYTES_MAX))
            .serve_with_incoming(TcpListenerStream::new(listener))
            .await?;
        Ok(())
    })
}

struct Receiver(Arc<File>);

type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// Writes everything that arrives. Syncs as often as a follower has to, and at the end.
async fn receive(file: &File, mut messages: Streaming<v1::LinkMessage>) -> Result<v1::LinkEnd, Status> {
    let mut unsynced = 0;
    while let Some(message) = messages.message().await? {
        let Some(Message::Raft(bytes)) = message.message else { return Err(Status::invalid_argument("not a chunk")) };
        unsynced += bytes.len();
        tokio::task::block_in_place(|| {
            let mut file = file;
            file.write_all(&bytes)?;
            if unsynced >= UNSYNCED_BYTES_MAX {
                unsynced = 0;
                file.sync_data()?;
            }
            std::io::Result::Ok(())
        })?;
    }
    tokio::task::block_in_place(|| file.sync_data())?;
    Ok(v1::LinkEnd {})
}

/// Serves the link, and refuses the listed calls.
macro_rules! service {
    ($($rpc:ident($request:ident) -> $answer:ident;)*) => {
        #[tonic::async_trait]
        impl Peer for Receiver {
            type LinkStream = Answers<v1::LinkEnd>;
            type PublishStream = Answers<v1::ForwardedOutcome>;

            async fn link(
                &self,
                request: Request<Streaming<v1::LinkMessage>>,
            ) -> Result<Response<Self::LinkStream>, Status> {
                let file = Arc::clone(&self.0);
                let received = async move { receive(&file, request.into_inner()).await };
                Ok(Response::new(stream::once(received).boxed()))
            }

            async fn publish(
                &self,
                _: Request<Streaming<v1::ForwardedPublish>>,
            ) -> Result<Response<Self::PublishStream>, Status> {
                not_served()
            }

            $(async fn $rpc(&self, _: Request<v1::$request>) -> Result<Response<v1::$answer>, Status> {
                not_served()
            })*
        }
    };
}

service! {
    join(JoinRequest) -> JoinAnswer;
    heartbeat(HeartbeatRequest) -> HeartbeatAnswer;
    propose(ProposeRequest) -> ProposeAnswer;
    log_end(LogEndRequest) -> LogEndAnswer;
    correct_position(CorrectPositionRequest) -> CorrectPositionAnswer;
    set_cursor(ForwardedSetCursor) -> SetCursorAnswer;
    fetch_cursor(ForwardedFetchCursor) -> FetchCursorAnswer;
    fetch(FetchRequest) -> FetchAnswer;
    tell_unread(UnreadPartitions) -> UnreadAnswer;
    fetch_access_standing(AccessStandingRequest) -> AccessStanding;
    report(ReportRequest) -> ServerReport;
    close_client(CloseClientRequest) -> CloseClientAnswer;
    fetch_committed(CommittedRequest) -> CommittedAnswer;
    fetch_group_streams(GroupStreamsRequest) -> GroupStreamsAnswer;
    change_kafka_offsets(KafkaOffsetChanges) -> KafkaOffsetChangesAnswer;
    open_name(OpenNameRequest) -> OpenNameAnswer;
    join_transaction(JoinTransactionRequest) -> JoinTransactionAnswer;
    end_transaction(ForwardedEndTransaction) -> EndTransactionAnswer;
    fetch_transaction_standing(TransactionStandingRequest) -> TransactionStandingAnswer;
    list_names(ListNamesRequest) -> ListNamesAnswer;
    change_name(ChangeNameRequest) -> ChangeNameAnswer;
    prepare(PrepareRequest) -> PrepareAnswer;
    write_markers(WriteMarkersRequest) -> WriteMarkersAnswer;
    ask_queue_store(QueueStoreRequest) -> QueueAnswer;
    take_from_queue(QueueTakeRequest) -> QueueAnswer;
    settle_in_queue(QueueSettleRequest) -> QueueAnswer;
    fetch_queue_progress(QueueProgressRequest) -> QueueAnswer;
    change_queue_partition(QueueChangeRequest) -> QueueAnswer;
    ask_links(LinkWords) -> LinkWords;
    ask_jet_stream(EncodedJetStream) -> EncodedJetStream;
    fetch_time(TimeRequest) -> TimeAnswer;
    fetch_compacted(CompactedRequest) -> CompactedAnswer;
    fetch_epoch_end(LeaderEpochEndRequest) -> LeaderEpochEndAnswer;
    discard_copies(DiscardRequest) -> DiscardAnswer;
    ask_mqtt(EncodedMqtt) -> EncodedMqtt;
}

fn not_served<T>() -> Result<Response<T>, Status> {
    Err(Status::unimplemented("nothing is measured with this call"))
}
