//! Uses the five calls that take FlatBuffers, see docs/internals/flatbuffers.md. It creates the stream `flat-example`.
//!
//! `cargo run -p liftbridge-client --example flatbuffers http://127.0.0.1:9292`

use std::error::Error;

use liftbridge_commitlog::{BatchBuilder, OpenBatch};
use liftbridge_proto::api::api_client::ApiClient;
use liftbridge_proto::api::{
    AckPolicy, CreateStreamRequest, Message, PublishRequest, PublishResponse, StartPosition, StopPosition,
    SubscribeRequest,
};
use liftbridge_proto::flatbuffers::{CONTENT_TYPE, FlatCodec};
use liftbridge_proto::v1::{AppendRequest, AppendResponse, ReadResponse};
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

const STREAM: &str = "flat-example";

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let address = std::env::args().nth(1).ok_or("name a server, such as http://127.0.0.1:9292")?;
    println!("{}", run(address).await?.join("\n"));
    Ok(())
}

/// tonic sets the content type `application/grpc`, so an interceptor has to replace it.
fn ask_for_flatbuffers(mut request: Request<()>) -> Result<Request<()>, Status> {
    request.metadata_mut().insert("content-type", MetadataValue::from_static(CONTENT_TYPE));
    Ok(request)
}

fn message(value: &'static str) -> PublishRequest {
    let ack_policy = AckPolicy::All.into();
    PublishRequest { stream: STREAM.into(), value: value.into(), ack_policy, ..Default::default() }
}

/// Stores four messages and reads them twice. Returns a line for each answer.
pub(crate) async fn run(address: String) -> Result<Vec<String>, Box<dyn Error>> {
    let channel = Channel::from_shared(address)?.connect().await?;
    // All other calls take protobuf, on the same connection.
    let stream = CreateStreamRequest { name: STREAM.into(), subject: STREAM.into(), ..Default::default() };
    ApiClient::new(channel.clone()).create_stream(stream).await?;
    let mut grpc = Grpc::new(InterceptedService::new(channel, ask_for_flatbuffers));
    let mut lines = Vec::new();

    grpc.ready().await?;
    let codec = FlatCodec::<_, PublishResponse>::default();
    let answer = grpc.unary(Request::new(message("one")), "/proto.API/Publish".parse()?, codec).await?;
    lines.push(format!("Publish: offset {}", answer.into_inner().ack.ok_or("no ack")?.offset));

    grpc.ready().await?;
    let request = Request::new(tokio_stream::iter([message("two"), message("three")]));
    let codec = FlatCodec::<_, PublishResponse>::default();
    let mut answers = grpc.streaming(request, "/proto.API/PublishAsync".parse()?, codec).await?.into_inner();
    while let Some(answer) = answers.message().await? {
        if let Some(error) = answer.async_error {
            return Err(error.message.into());
        }
        lines.push(format!("PublishAsync: offset {}", answer.ack.ok_or("no ack")?.offset));
    }

    grpc.ready().await?;
    let mut builder = BatchBuilder::new();
    builder.push(None, b"four", &[])?;
    let batch = builder.encode().ok_or("the batch is empty")?;
    let first = AppendRequest { stream: STREAM.into(), ack_policy: AckPolicy::All.into(), batch, ..Default::default() };
    let (request, codec) = (Request::new(tokio_stream::once(first)), FlatCodec::<_, AppendResponse>::default());
    let mut answers = grpc.streaming(request, "/liftbridge.v1.Batches/Append".parse()?, codec).await?.into_inner();
    while let Some(answer) = answers.message().await? {
        lines.push(format!("Append: offset {}", answer.base_offset));
    }

    let everything = SubscribeRequest {
        stream: STREAM.into(),
        start_position: StartPosition::Earliest.into(),
        stop_position: StopPosition::StopLatest.into(),
        ..Default::default()
    };
    grpc.ready().await?;
    let (request, codec) = (Request::new(everything.clone()), FlatCodec::<_, Message>::default());
    let mut messages = grpc.server_streaming(request, "/proto.API/Subscribe".parse()?, codec).await?.into_inner();
    // The first message is empty. It says that the subscription has started.
    messages.message().await?;
    while let Some(message) = until_the_stop(messages.message().await)? {
        lines.push(format!("Subscribe: {} {}", message.offset, String::from_utf8_lossy(&message.value)));
    }

    grpc.ready().await?;
    let (request, codec) = (Request::new(everything), FlatCodec::<_, ReadResponse>::default());
    let mut answers = grpc.server_streaming(request, "/liftbridge.v1.Batches/Read".parse()?, codec).await?.into_inner();
    while let Some(answer) = until_the_stop(answers.message().await)? {
        for batch in &answer.batches {
            for record in OpenBatch::parse(batch)?.records() {
                lines.push(format!("Read: {} {}", record.offset, String::from_utf8_lossy(record.value())));
            }
        }
    }
    Ok(lines)
}

/// A call that has reached its stop position ends with `RESOURCE_EXHAUSTED`.
fn until_the_stop<T>(next: Result<Option<T>, Status>) -> Result<Option<T>, Status> {
    match next {
        Err(status) if status.code() == tonic::Code::ResourceExhausted => Ok(None),
        other => other,
    }
}
