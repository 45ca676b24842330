use liftbridge_commitlog::kafka::{KafkaHead, KafkaWriter};
use liftbridge_commitlog::{BatchBuilder, Content};
use liftbridge_types::{
    Codec, DELAY_HEADER, DELIVER_AT_HEADER, Header, InvalidDelay, MESSAGE_BYTES_LIMIT, TIME_TO_LIVE_HEADER, Timestamp,
    TopicConfigs,
};

use super::kafka::EXPANDED_BYTES_MAX;
use super::*;

fn policy(configs: &[(&str, &str)]) -> StreamPolicy {
    let topic_configs = configs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    StreamPolicy::new(&StreamSettings { topic_configs, ..StreamSettings::default() }, 1000)
}

#[test]
fn a_stream_has_one_kind_of_writer_at_every_listener() {
    let (mirror, mount) = ((TopicConfigs::MIRROR, "true"), (TopicConfigs::INFLOW, "pinned"));
    let streams = [
        (policy(&[]), Writer::Client),
        (policy(&[mirror]), Writer::Mirror),
        (policy(&[mirror, mount]), Writer::Inflow),
        (policy(&[mount]), Writer::Inflow),
    ];
    for (policy, its_writer) in streams {
        assert_eq!(policy.expects_offsets(), its_writer != Writer::Client);
        for writer in [Writer::Client, Writer::Mirror, Writer::Inflow] {
            assert_eq!(policy.admits(writer, AckPolicy::All, PartitionId::default()).is_ok(), writer == its_writer);
            assert_eq!(policy.refusal_of(writer).is_none(), writer == its_writer && writer != Writer::Inflow);
        }
    }
}

#[test]
fn the_size_of_a_record_is_limited_by_its_topic() {
    let limit = |configs, codec| policy(configs).kafka_rules(codec, 0).message_bytes_max;
    assert_eq!(limit(&[], Codec::None), 1000);
    assert_eq!(limit(&[("max.message.bytes", "5000")], Codec::None), 5000);
    assert_eq!(limit(&[("max.message.bytes", "2147483647")], Codec::None), MESSAGE_BYTES_LIMIT);
    assert_eq!(limit(&[], Codec::Zstd), EXPANDED_BYTES_MAX);
    assert_eq!(limit(&[("max.decompressed.message.bytes", "70")], Codec::Zstd), 70);
}

#[test]
fn a_rule_for_content_sees_the_same_in_every_encoding() {
    let headers = vec![Header { name: "h".into(), value: "1".into() }];
    let message =
        |value: &'static str| Message { key: Some("k".into()), value: value.into(), headers: headers.clone() };
    let messages = ["a", "too long", "longer still"].map(message);
    let (mut native, mut kafka) = (BatchBuilder::new(), KafkaWriter::default());
    for (Message { key, value, headers }, index) in messages.iter().zip(0..) {
        native.push(key.as_deref(), value, headers).unwrap();
        kafka.push((index, 0), (key.as_deref(), Some(value)), headers.iter().map(|it| (&*it.name, Some(&*it.value))));
    }
    let native = native.encode().unwrap();
    let kafka = &kafka.finish(0, -1, KafkaHead { last_offset_delta: 2, ..KafkaHead::default() });
    let limits = EncodedBatchRules { message_bytes_max: 100, headers_max: 1, reserved_headers: &[] };
    let kafka_limits = policy(&[]).kafka_rules(Codec::None, 0);

    type Inspect<'a> = &'a mut dyn FnMut(u32, Content<'_>);
    let readers: [&dyn Fn(Inspect<'_>); 3] = [
        &|inspect| messages.iter().zip(0..).for_each(|(message, index)| inspect(index, message.into())),
        &|inspect| drop(EncodedBatch::check_and_inspect(native.to_vec(), &limits, inspect).unwrap()),
        &|inspect| drop(EncodedBatch::of_kafka_and_inspect(kafka, &kafka_limits, inspect).unwrap()),
    ];
    for read in readers {
        let mut seen = Vec::new();
        read(&mut |_, it| seen.push([it.key().unwrap(), it.header(b"h").unwrap(), it.value()].concat()));
        assert_eq!(seen, [&b"k1a"[..], b"k1too long", b"k1longer still"]);
        let checked = ContentRules { bytes_max: 4 }.check_each(
            None,
            |_, _| {},
            |inspect| {
                read(inspect);
                Ok(())
            },
        );
        assert_eq!(checked, Err(RefusedMessage { index: 1, refusal: PublishError::TooLarge { bytes: 11, limit: 4 } }));
    }
}

const HOUR: Duration = Duration::from_hours(1);
const DELAYS: DelayRules = DelayRules { now: Timestamp::EPOCH, retention: Some(HOUR), missing_level: None };

fn with_headers(headers: &[(&'static str, &'static str)]) -> Message {
    let headers = headers.iter().map(|&(name, value)| Header { name: name.into(), value: value.into() });
    Message { key: None, value: "job".into(), headers: headers.collect() }
}

#[test]
fn a_delay_must_end_while_its_message_is_there() {
    let check = |headers| DELAYS.check(Content::from(&with_headers(headers)));
    assert_eq!(check(&[(DELAY_HEADER, "1h"), (TIME_TO_LIVE_HEADER, "never")]), Ok(()));
    assert_eq!(
        check(&[(DELIVER_AT_HEADER, "1970-01-01T01:00:01Z")]),
        Err(InvalidDelay::BeyondRetention { header: DELIVER_AT_HEADER, retention: HOUR })
    );
    assert_eq!(
        check(&[(DELAY_HEADER, "1h"), (TIME_TO_LIVE_HEADER, "1h")]),
        Err(InvalidDelay::BeyondTimeToLive { header: DELAY_HEADER, time_to_live: HOUR })
    );
}

#[test]
fn only_the_bad_delays_of_an_atomic_batch_are_ignored_and_no_message_grows() {
    let good = with_headers(&[(DELAY_HEADER, "5")]);
    let bad = with_headers(&[(DELAY_HEADER, "2h"), (DELAY_HEADER, "5"), (DELIVER_AT_HEADER, "0")]);
    let mut request = Publish::new("jobs".into(), 0, with_headers(&[]), AckPolicy::None);
    request.rest = Some([good.clone(), bad].into());
    let bytes_before = request.payload_bytes();
    assert!(request.asks_for_delay());
    assert!(!Publish { is_from_server: true, ..request.clone() }.asks_for_delay());
    assert_eq!(DELAYS.apply(&mut request, IfBadDelay::Refuse), Err(InvalidDelay::Both));
    assert_eq!(DELAYS.apply(&mut request, IfBadDelay::Ignore), Ok(1));
    assert!(request.payload_bytes() <= bytes_before);
    let ignored = with_headers(&[("Ignored-Delay", "2h"), ("Ignored-Delay", "5"), ("Ignored-Deliver-At", "0")]);
    assert_eq!(request.rest.unwrap()[..], [good, ignored]);
}

#[test]
fn a_bad_delay_of_a_kafka_record_is_refused_or_ignored_and_a_copy_keeps_it() {
    let mut records = KafkaWriter::default();
    for (index, delay) in [(0, "5"), (1, "2h")] {
        // A Kafka record has no time to live.
        let message = with_headers(&[(DELAY_HEADER, delay), (TIME_TO_LIVE_HEADER, "1")]);
        records.push(
            (index, 0),
            (None, Some(&[7; 500])),
            message.headers.iter().map(|it| (&*it.name, Some(&*it.value))),
        );
    }
    let batch = records.finish(0, -1, KafkaHead { last_offset_delta: 1, codec: Codec::Zstd, ..KafkaHead::default() });
    let check = |configs, writer, if_bad| policy(configs).check_kafka(&batch, writer, 0, DELAYS, if_bad, |_, _| {});
    let first_names = |checked: &CheckedBatch| {
        let open = checked.encoded().open();
        Vec::from_iter(open.records().map(|record| record.headers().next().unwrap().0.escape_ascii().to_string()))
    };

    let refused = check(&[], Writer::Client, IfBadDelay::Refuse).unwrap_err();
    assert!(refused.to_string().starts_with("message 1 of the batch: header `Liftbridge-Delay`"), "{refused}");
    let stored = check(&[], Writer::Client, IfBadDelay::Ignore).unwrap();
    assert_eq!(first_names(&stored), [DELAY_HEADER, "Ignored-Delay"]);
    assert_eq!(stored.ignored_delay_count(), 1);
    let copy = check(&[(TopicConfigs::MIRROR, "true")], Writer::Mirror, IfBadDelay::Refuse).unwrap();
    assert_eq!(first_names(&copy), [DELAY_HEADER, DELAY_HEADER]);
}
