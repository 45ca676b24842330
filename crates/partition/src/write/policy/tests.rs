use liftbridge_types::{Codec, MESSAGE_BYTES_LIMIT, TopicConfigs};

use super::kafka::EXPANDED_BYTES_MAX;
use super::*;

fn policy(configs: &[(&str, &str)]) -> StreamPolicy {
    let topic_configs = configs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    StreamPolicy::new(&StreamSettings { topic_configs, ..StreamSettings::default() }, 1000)
}

#[test]
fn a_stream_has_one_kind_of_writer_at_every_door() {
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
