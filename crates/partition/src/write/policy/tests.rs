use liftbridge_commitlog::kafka::{KafkaHead, KafkaWriter};
use liftbridge_commitlog::{BatchBuilder, Content};
use liftbridge_types::{Codec, Header, MESSAGE_BYTES_LIMIT, TopicConfigs};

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
            |_, _| {},
            |inspect| {
                read(inspect);
                Ok(())
            },
        );
        assert_eq!(checked, Err(RefusedMessage { index: 1, refusal: PublishError::TooLarge { bytes: 11, limit: 4 } }));
    }
}
