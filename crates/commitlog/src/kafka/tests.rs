mod in_a_log;

use bytes::Bytes;
use liftbridge_types::{Codec, Header, LeaderEpoch, Offset, Timestamp};
use proptest::prelude::*;

use super::*;
use crate::{Batch, BatchBuilder, EncodedBatch, KafkaRules, RecordFault};

const CODECS: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

fn rules() -> KafkaRules {
    KafkaRules { message_bytes_max: 1 << 20, needs_keys: false, times: 0..=i64::MAX, append_time: None, is_copy: false }
}

fn wire(batch: &KafkaBatch) -> Bytes {
    [&batch.prefix()[..], batch.section()].concat().into()
}

/// Three records: one with repeated and null headers, a tombstone, and one without a key.
fn sample(codec: Codec) -> KafkaBatch {
    let mut writer = KafkaWriter::default();
    let headers = [(&b"subject"[..], Some(&b"one"[..])), (b"a", None), (b"a", Some(b"two"))];
    writer.push((0, 2000), (Some(b"k"), Some(&[b'v'; 500])), headers.into_iter());
    writer.push((1, 1000), (Some(b""), None), [].into_iter());
    writer.push((2, 3000), (None, Some(b"")), [].into_iter());
    let producer = Some(KafkaProducer { id: 7, epoch: 1, base_sequence: 40 });
    writer.finish(0, -1, KafkaHead { codec, last_offset_delta: 2, producer, ..KafkaHead::default() })
}

fn stored(batch: &KafkaBatch, rules: &KafkaRules) -> Batch {
    let encoded = EncodedBatch::of_kafka(batch, rules).unwrap();
    let (_, bytes) =
        encoded.seal(Offset::new(10), LeaderEpoch::new(4), Timestamp::from_nanos(5_000_000), Default::default());
    Batch::parse(&bytes.into()).unwrap()
}

fn offsets_and_times(batch: &KafkaBatch) -> Vec<(i64, i64)> {
    let mut found = Vec::new();
    let note = |_, record: KafkaRecord<'_>| {
        found.push((batch.base_offset + i64::from(record.offset_delta), record.time));
        Ok(())
    };
    batch.records(usize::MAX).unwrap().visit(note).unwrap();
    found
}

#[test]
fn consumers_get_the_section_that_the_producer_sent() {
    for codec in CODECS {
        let sent = KafkaBatch::take_from(&mut wire(&sample(codec))).unwrap();
        assert_eq!(sent.head().codec, codec);
        let batch = stored(&sent, &rules());
        let [fetched] = &batch.to_kafka().unwrap()[..] else { panic!("one batch") };
        assert_eq!((fetched.base_offset, fetched.leader_epoch, fetched.section()), (10, 4, sent.section()));
        assert_eq!((batch.codec(), batch.header().producer.map(|stamp| stamp.base_sequence)), (codec, Some(40)));
    }
}

#[test]
fn the_batches_of_real_producers_are_stored_unchanged() {
    let fixtures = include_str!("../../tests/fixtures/kafka-batches.txt");
    for (name, hex) in fixtures.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(' ')) {
        let bytes: Bytes =
            (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect();
        let batch = stored(&KafkaBatch::take_from(&mut bytes.clone()).unwrap(), &rules());
        assert!(name.ends_with(batch.codec().name()), "{name}");
        assert_eq!(batch.to_kafka().unwrap()[0].section()[..], bytes[PREFIX_BYTES..], "{name}");
        assert!(batch.records().all(|record| record.unwrap().value.starts_with(b"value value")), "{name}");
    }
    assert!(fixtures.lines().count() > 10);
}

#[test]
fn other_readers_get_nulls_and_times_in_headers() {
    let batch = stored(&sample(Codec::Lz4), &rules());
    let records: Vec<_> = batch.records().map(Result::unwrap).collect();
    let headers =
        |index: usize| Vec::from_iter(records[index].headers.iter().map(|it| (it.name.clone(), it.value.clone())));
    let of = |pairs: &[(&'static str, &'static str)]| {
        Vec::from_iter(pairs.iter().map(|it| (Bytes::from(it.0), Bytes::from(it.1))))
    };
    assert_eq!(headers(0), of(&[("Kafka-subject", "one"), ("a", ""), ("a", "two"), ("Kafka-Timestamp", "2000")]));
    assert_eq!(headers(1), of(&[("Kafka-Timestamp", "1000"), ("Kafka-Null", "true")]));
    assert_eq!((records[1].key.as_deref(), records[2].key.as_deref()), (Some(&b""[..]), None));
    assert_eq!((records[2].offset, records[2].time), (Offset::new(12), Timestamp::from_nanos(5_000_002)));
    let native = Batch::parse(batch.into_native().unwrap().bytes()).unwrap();
    assert!(!native.header().is_kafka);
    assert_eq!(native.records().map(Result::unwrap).collect::<Vec<_>>(), records);
}

#[test]
fn a_part_stays_a_kafka_batch_with_the_same_offsets_times_and_sequences() {
    let batch = stored(&sample(Codec::Gzip), &rules());
    let part = Batch::parse(batch.part(&(Offset::new(11)..Offset::MAX)).unwrap().unwrap().bytes()).unwrap();
    let fetched = KafkaBatch::take_from(&mut wire(&part.to_kafka().unwrap()[0])).unwrap();
    assert_eq!(offsets_and_times(&fetched), [(11, 1000), (12, 3000)]);
    assert_eq!(fetched.head().producer.unwrap().base_sequence, 41);
    let emptied = batch.without(&[10, 11, 12].map(Offset::new)).unwrap().to_kafka().unwrap();
    assert_eq!((emptied[0].base_offset, emptied[0].end_offset(), emptied[0].head().record_count), (10, 13, 0));
}

#[test]
fn our_records_become_batches_of_a_megabyte_and_tombstones_become_null() {
    let mut builder = BatchBuilder::new();
    (0..3).for_each(|_| builder.push(None, &vec![1; 400_000], &[]).unwrap());
    builder.push(Some(b"gone"), b"", &[Header { name: "Liftbridge-TTL".into(), value: "60".into() }]).unwrap();
    builder.push(Some(b"empty"), b"", &[]).unwrap();
    let batches = Batch::parse(&builder.encode().unwrap()).unwrap().to_kafka().unwrap();
    assert_eq!(Vec::from_iter(batches.iter().map(|it| (it.base_offset, it.end_offset()))), [(0, 2), (2, 5)]);
    let mut nulls = Vec::new();
    let note = |_, record: KafkaRecord<'_>| {
        nulls.push(record.value.is_none());
        Ok(())
    };
    batches[1].records(usize::MAX).unwrap().visit(note).unwrap();
    assert_eq!(nulls, [false, true, false]);
}

/// Everything that a consumer sees of each record, as text.
fn as_consumed(batch: &Batch) -> Vec<String> {
    let mut seen = Vec::new();
    for batch in batch.to_kafka().unwrap() {
        let batch = KafkaBatch::take_from(&mut wire(&batch)).unwrap();
        let note = |_, record: KafkaRecord<'_>| {
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            let names = Vec::from_iter(record.headers().map(|(name, _)| text(name)));
            let kind = if batch.head().has_append_time { "appended" } else { "created" };
            seen.push(format!("{kind} {} {:?} {names:?}", record.time, record.value.map(text)));
            Ok(())
        };
        batch.records(usize::MAX).unwrap().visit(note).unwrap();
    }
    seen
}

fn sealed(mut builder: BatchBuilder) -> Batch {
    let time = Timestamp::from_nanos(5_000_000);
    let (_, bytes) = builder.seal(Offset::new(10), LeaderEpoch::new(4), time, Default::default());
    Batch::parse(&Bytes::copy_from_slice(bytes)).unwrap()
}

#[test]
fn consumers_get_a_copy_of_a_record_as_they_get_the_original() {
    let mut writer = KafkaWriter::default();
    let names = ["subject", "Kafka-subject", "Liftbridge-TTL", "Kafka-Null", "Kafka-Timestamp", "Kafka-other"];
    let headers = names.iter().map(|name| (name.as_bytes(), Some(&b"true"[..])));
    writer.push((0, 3000), (Some(b"empty"), Some(b"")), headers.clone());
    writer.push((1, 1000), (Some(b"gone"), None), headers);
    writer.push((2, 7000), (None, None), [].into_iter());
    let original = stored(&writer.finish(0, -1, KafkaHead { last_offset_delta: 2, ..KafkaHead::default() }), &rules());
    let mut builder = BatchBuilder::new();
    for record in original.records().map(Result::unwrap) {
        builder.push(record.key.as_deref(), &record.value, &record.headers).unwrap();
    }
    let copy = sealed(builder);
    assert_eq!(as_consumed(&copy), as_consumed(&original));
    assert_eq!(copy.latest_client_time(), 7000);
    assert_eq!(copy.find_client_time(3001, &(Offset::ZERO..Offset::MAX)).unwrap().offset, Offset::new(12));
}

#[test]
fn only_headers_that_a_copy_can_have_are_turned_back() {
    let mut builder = BatchBuilder::new();
    for (value, name, content) in [
        ("", "Kafka-Null", "false"),
        ("", "Kafka-Timestamp", "9"),
        ("changed", "Kafka-Null", "true"),
        ("", "Kafka-Timestamp", "-7"),
        ("", "Kafka-Timestamp", "noon"),
    ] {
        builder.push(Some(b"k"), value.as_bytes(), &[Header { name: name.into(), value: content.into() }]).unwrap();
    }
    let expected = [
        r#"appended 5 Some("") ["Kafka-Null"]"#,
        r#"created 9 Some("") []"#,
        r#"appended 5 Some("changed") ["Kafka-Null"]"#,
        r#"appended 5 Some("") ["Kafka-Timestamp"]"#,
        r#"appended 5 Some("") ["Kafka-Timestamp"]"#,
    ];
    assert_eq!(as_consumed(&sealed(builder)), expected);
}

#[test]
fn the_rules_of_a_topic_refuse_a_batch_and_name_the_record() {
    let refusal = |batch: &KafkaBatch, rules| EncodedBatch::of_kafka(batch, &rules).unwrap_err();
    let batch = sample(Codec::Zstd);
    assert_eq!(refusal(&batch, KafkaRules { needs_keys: true, ..rules() }), KafkaBatchError::NoKey { index: 2 });
    assert_eq!(refusal(&batch, KafkaRules { times: 1500..=4000, ..rules() }).record_index(), Some(1));
    assert!(matches!(
        refusal(&batch, KafkaRules { message_bytes_max: 99, ..rules() }),
        KafkaBatchError::TooLarge { .. }
    ));
    let with = |head| batch.with_head(head);
    assert_eq!(
        refusal(&with(KafkaHead { is_transactional: true, ..*batch.head() }), rules()),
        KafkaBatchError::Transaction
    );
    let sparse = with(KafkaHead { last_offset_delta: 9, ..*batch.head() });
    assert!(matches!(refusal(&sparse, rules()), KafkaBatchError::Field { field: "record count", .. }));
    assert_eq!(stored(&sparse, &KafkaRules { is_copy: true, ..rules() }).header().end_offset(), Offset::new(20));
    let short = with(KafkaHead { last_offset_delta: 1, record_count: 2, ..*batch.head() });
    assert!(matches!(refusal(&short, rules()), KafkaBatchError::Record { fault: RecordFault::LeftOver { .. }, .. }));
}

#[test]
fn the_append_time_replaces_the_times_of_the_producer() {
    let batch = stored(&sample(Codec::Snappy), &KafkaRules { append_time: Some(77), ..rules() });
    let fetched = KafkaBatch::take_from(&mut wire(&batch.to_kafka().unwrap()[0])).unwrap();
    assert_eq!(offsets_and_times(&fetched), [(10, 77), (11, 77), (12, 77)]);
}

#[test]
fn decompression_stops_at_the_limit_and_refuses_what_is_cut_off() {
    for codec in &CODECS[1..] {
        let packed = compression::pack(*codec, &vec![0; 3_000_000]).unwrap();
        assert!(
            matches!(compression::unpack(*codec, &packed, 1_000_000), Err(KafkaBatchError::TooLarge { .. })),
            "{codec}"
        );
        assert_eq!(compression::unpack(*codec, &packed, 3_000_000).unwrap().len(), 3_000_000, "{codec}");
        for missing in 1..=8 {
            assert!(
                compression::unpack(*codec, &packed[..packed.len() - missing], 4_000_000).is_err(),
                "{codec} {missing}"
            );
        }
    }
}

proptest! {
    #[test]
    fn a_changed_batch_is_refused_or_readable_by_all(codec in 0..5_usize, at: prop::sample::Index, byte: u8) {
        let batch = sample(CODECS[codec]);
        let mut records = batch.section()[44..].to_vec();
        *at.get_mut(&mut records) = byte;
        let changed = KafkaBatch::assemble(0, 0, *batch.head(), &records);
        if EncodedBatch::of_kafka(&changed, &rules()).is_ok() {
            prop_assert_eq!(stored(&changed, &rules()).records().map(Result::unwrap).count(), 3);
        }
    }
}
