use std::sync::Arc;

use bytes::Bytes;
use http::uri::PathAndQuery;
use liftbridge_broker::{PartitionRoute, Record};
use liftbridge_commitlog::BatchBuilder;
use liftbridge_proto::flatbuffers::{Field, decode, encode};
use liftbridge_proto::{COMPRESSION, MESSAGES_TAKEN, NOT_STORED, api, v1};
use liftbridge_types::{Header, Offset, PartitionId, StreamName, Subject, Timestamp};
use proptest::prelude::*;
use prost::Message as _;
use tonic::Code;
use tower::ServiceExt;

use super::*;
use crate::grpc::publish_async::{PublishMessage, PublishReader};
use crate::grpc::subscribe::{Delivered, Envelope};
use crate::server::testing::{Fixture, MESSAGE_BYTES_MAX, message};

#[path = "../../../../client/examples/flatbuffers.rs"]
#[expect(dead_code, reason = "the test calls `run`, not `main`")]
mod example;

const PUBLISH: &str = "/proto.API/Publish";
const PUBLISH_ASYNC: &str = "/proto.API/PublishAsync";
const SUBSCRIBE: &str = "/proto.API/Subscribe";
const APPEND: &str = "/liftbridge.v1.Batches/Append";
const READ: &str = "/liftbridge.v1.Batches/Read";

fn encoded(message: &impl Encode) -> Bytes {
    let mut bytes = Vec::new();
    encode(message, &mut bytes);
    bytes.into()
}

/// Makes a call with FlatBuffers. Returns its answers, and the error that it ends with.
async fn call<D: Decode + Send + Sync + 'static>(
    fixture: &Fixture,
    path: &'static str,
    headers: &[(&'static str, &'static str)],
    requests: Vec<impl Encode + Send + Sync + 'static>,
) -> (Vec<D>, Option<Status>) {
    let channel = fixture.channel.clone().map_request(|mut request: Request<Body>| {
        for (name, value) in [("content-type", flatbuffers::CONTENT_TYPE)].iter().chain(headers) {
            request.headers_mut().insert(*name, HeaderValue::from_static(value));
        }
        request
    });
    let mut grpc = tonic::client::Grpc::new(channel.map_response(|response: Response<Body>| {
        assert_eq!(response.headers()[CONTENT_TYPE], flatbuffers::CONTENT_TYPE);
        response
    }));
    grpc.ready().await.unwrap();
    let request = tonic::Request::new(tokio_stream::iter(requests));
    let mut stream = match grpc.streaming(request, PathAndQuery::from_static(path), FlatCodec::default()).await {
        Ok(response) => response.into_inner(),
        Err(status) => return (Vec::new(), Some(status)),
    };
    let mut answers = Vec::new();
    loop {
        match stream.message().await {
            Ok(Some(answer)) => answers.push(answer),
            end => return (answers, end.err()),
        }
    }
}

/// The error of a call with one request.
async fn refusal(fixture: &Fixture, path: &'static str, request: impl Encode + Send + Sync + 'static) -> Status {
    let (answers, end) = call::<api::Consumer>(fixture, path, &[], vec![request]).await;
    assert_eq!(answers, [], "{path}");
    end.unwrap()
}

#[tokio::test]
async fn the_example_uses_all_five_calls() {
    let fixture = Fixture::start().await;
    let lines = example::run(format!("http://{}", fixture.server.grpc_address())).await.unwrap();
    let stored = ["Publish: offset 0", "PublishAsync: offset 1", "PublishAsync: offset 2", "Append: offset 3"];
    let read = |call| ["0 one", "1 two", "2 three", "3 four"].map(|message| format!("{call}: {message}"));
    assert_eq!(lines, [stored.map(str::to_owned), read("Subscribe"), read("Read")].concat());
}

#[tokio::test]
async fn a_bad_delay_is_refused_with_the_name_of_its_header() {
    let fixture = Fixture::with_stream("jobs").await;
    let mut request = message("jobs", "a");
    request.headers.insert("Liftbridge-Delay".to_owned(), "soon".into());
    let status = refusal(&fixture, PUBLISH, request).await;
    assert_eq!(status.code(), Code::InvalidArgument);
    assert!(status.message().contains("`Liftbridge-Delay`"), "{status}");
}

#[test]
fn only_its_own_content_type_asks_for_flatbuffers() {
    let asks = |value| is_asked_for(&HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(value))]));
    assert!(asks("application/grpc+flatbuffers") && asks("Application/gRPC+FlatBuffers ; version=25"));
    assert!(!asks("application/grpc") && !asks("application/grpc+proto") && !asks("application/grpc+flatbuffers2"));
    assert!(!is_asked_for(&HeaderMap::new()));
}

#[tokio::test]
async fn other_calls_are_refused_with_the_names_of_the_five() {
    let fixture = Fixture::start().await;
    for path in ["/proto.API/FetchMetadata", "/grpc.health.v1.Health/Check", "/none"] {
        let status = refusal(&fixture, path, api::Consumer::default()).await;
        assert_eq!((status.code(), status.message()), (Code::Unimplemented, ONLY_FIVE));
    }
}

#[tokio::test]
async fn refusals_are_those_of_protobuf() {
    let mut fixture = Fixture::with_stream("foo").await;
    let too_large = api::PublishRequest { value: vec![0; MESSAGE_BYTES_MAX + 1].into(), ..message("foo", "") };
    let unknown_policy = api::PublishRequest { ack_policy: 9, ..message("foo", "one") };
    for request in [message("none", "one"), too_large, unknown_policy] {
        let expected = fixture.client.publish(request.clone()).await.unwrap_err();
        let status = refusal(&fixture, PUBLISH, request.clone()).await;
        assert_eq!((status.code(), status.message()), (expected.code(), expected.message()));

        let expected = fixture.client.publish_async(tokio_stream::once(request.clone())).await.unwrap();
        let expected = expected.into_inner().message().await.unwrap().unwrap();
        assert_eq!(call::<api::PublishResponse>(&fixture, PUBLISH_ASYNC, &[], vec![request]).await.0, [expected]);
    }
}

#[tokio::test]
async fn headers_of_the_call_count() {
    let fixture = Fixture::with_stream("foo").await;
    for path in [PUBLISH, PUBLISH_ASYNC] {
        let headers = [(COMPRESSION, "rar")];
        let (_, end) = call::<api::PublishResponse>(&fixture, path, &headers, vec![message("foo", "one")]).await;
        assert!(end.is_some_and(|status| status.code() == Code::InvalidArgument && status.message().contains("rar")));
    }
}

#[tokio::test]
async fn a_request_above_the_limit_is_not_read() {
    let fixture = Fixture::with_stream("foo").await;
    let huge = api::PublishRequest { value: vec![0; 5 << 20].into(), ..api::PublishRequest::default() };
    for path in [PUBLISH, PUBLISH_ASYNC, SUBSCRIBE, APPEND, READ] {
        let status = refusal(&fixture, path, huge.clone()).await;
        assert!(status.code() == Code::InvalidArgument && status.message().contains("too large"), "{path}: {status}");
    }
}

/// A request, or a table whose strings and vectors all lie outside of the message.
struct OrMalformed<T>(Option<T>);

impl<T: Encode> Encode for OrMalformed<T> {
    fn with_fields(&self, take: &mut dyn FnMut(&[Field<'_>])) {
        match &self.0 {
            Some(request) => request.with_fields(take),
            None => take(&[Field::Narrow(u32::MAX); 3]),
        }
    }
}

#[tokio::test]
async fn a_malformed_request_is_an_invalid_argument() {
    let fixture = Fixture::with_stream("foo").await;
    for path in [PUBLISH, PUBLISH_ASYNC, SUBSCRIBE, APPEND, READ] {
        let status = refusal(&fixture, path, OrMalformed::<api::Consumer>(None)).await;
        let text = "malformed FlatBuffers message: an offset or a length leads out of the message";
        assert_eq!((status.code(), status.message()), (Code::InvalidArgument, text), "{path}");
    }
}

#[tokio::test]
async fn requests_before_a_malformed_one_are_answered_and_later_ones_are_not_stored() {
    let mut fixture = Fixture::with_stream("foo").await;
    let requests = [Some(message("foo", "one")), None, Some(message("foo", "lost"))].map(OrMalformed);
    let (answers, end) = call::<api::PublishResponse>(&fixture, PUBLISH_ASYNC, &[], requests.into()).await;
    let [api::PublishResponse { ack: Some(ack), async_error: None, correlation_id }] = &answers[..] else {
        panic!("{answers:?}")
    };
    assert_eq!((&**correlation_id, &*ack.correlation_id, &*ack.stream, ack.offset), ("one", "one", "foo", 0));
    assert_eq!(end.unwrap().metadata().get(MESSAGES_TAKEN).unwrap(), "1");

    let mut builder = BatchBuilder::new();
    builder.push(None, b"two", &[]).unwrap();
    let append = v1::AppendRequest { stream: "foo".into(), batch: builder.encode().unwrap(), ..Default::default() };
    let requests = [Some(append.clone()), None, Some(append)].map(OrMalformed);
    let (answers, end) = call::<v1::AppendResponse>(&fixture, APPEND, &[], requests.into()).await;
    assert_eq!(answers.iter().map(|answer| answer.base_offset).collect::<Vec<_>>(), [1]);
    assert_eq!(end.unwrap().metadata().get(NOT_STORED).unwrap(), "refused");
    assert_eq!(fixture.publish("foo", "three").await.unwrap(), 2);
}

fn header_names() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![Just(b"subject".to_vec()), Just(b"reply".to_vec()), any::<Vec<u8>>()]
}

proptest! {
    #[test]
    fn a_published_message_is_the_same_in_both_formats(
        key: Vec<u8>, value: Vec<u8>, stream: String, partition: i32, ack_inbox: String, correlation_id: String,
        ack_policy: i32, expected_offset: i64, headers in prop::collection::hash_map(".{0,3}", any::<Vec<u8>>(), 0..5),
        stamp: Option<(u64, u32, u32, Option<u32>, bool, bool)>,
    ) {
        let producer = stamp.map(|(id, epoch, sequence, after, first, transactional)| {
            api::ProducerStamp { id, epoch, sequence, after, first, transactional }
        });
        let headers = headers.into_iter().map(|(name, value)| (name, value.into())).collect();
        let (key, value) = (key.into(), value.into());
        let request = api::PublishRequest {
            key, value, stream, partition, headers, ack_inbox, correlation_id, ack_policy, expected_offset, producer,
        };
        let expected = PublishReader::new().read(request.encode_to_vec().into()).unwrap();
        prop_assert_eq!(decode::<PublishMessage>(&encoded(&request)), Ok(expected));
    }

    #[test]
    fn a_delivered_message_is_the_same_in_both_formats(
        offset: u32, time: i64, partition in 0..9_u32, key: Option<Vec<u8>>, value: Vec<u8>,
        headers in prop::collection::vec((header_names(), any::<Vec<u8>>()), 0..5),
    ) {
        let (stream_subject, partition) = (Subject::new("foo").unwrap(), PartitionId::new(partition).unwrap());
        let partition_subject = stream_subject.of_partition(partition);
        let route = PartitionRoute { stream: StreamName::new("s").unwrap(), partition, stream_subject, partition_subject };
        let headers = headers.into_iter().map(|(name, value)| Header { name: name.into(), value: value.into() });
        let record = Record {
            offset: Offset::new(offset.into()),
            time: Timestamp::from_nanos(time),
            key: key.map(Bytes::from),
            value: value.into(),
            headers: headers.collect(),
        };
        for delivered in [Delivered::Greeting, Delivered::Record(record, Arc::new(Envelope::new(&Arc::new(route))))] {
            let mut protobuf = Vec::new();
            delivered.encode(&mut protobuf);
            prop_assert_eq!(decode(&encoded(&delivered)), Ok(api::Message::decode(&protobuf[..]).unwrap()));
        }
    }
}
