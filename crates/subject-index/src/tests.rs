mod histories;

use liftbridge_types::{DiscardPolicy, JetStreamSettings, Offset, RetentionPolicy, Subject, Timestamp};

use crate::{
    Detail, Erasure, IndexedMessage, NotLoaded, OffsetSet, Removal, SubjectFilter, SubjectIndex, counted_bytes,
    header_block_bytes,
};

fn summary_of(index: &SubjectIndex) -> Vec<u8> {
    let mut summary = Vec::new();
    index.write_summary(&mut summary);
    summary
}

fn message(offset: u64, subject: &str) -> IndexedMessage<'_> {
    let time = Timestamp::from_nanos(offset.cast_signed() + 10);
    IndexedMessage { offset: Offset::new(offset), time, subject, bytes: 32, ..IndexedMessage::default() }
}

fn span(offsets: std::ops::Range<u64>) -> std::ops::Range<Offset> {
    Offset::new(offsets.start)..Offset::new(offsets.end)
}

/// An index that has `a.1` at offset 5, and `c` at 6 and 8. The record at 9 has removed `c` at 7.
fn small_index(detail: Detail) -> SubjectIndex {
    let mut index = SubjectIndex::new(Offset::new(5), detail);
    for (offset, subject) in [(5, "a.1"), (6, "c"), (7, "c"), (8, "c")] {
        index.push(message(offset, subject), None);
    }
    let [record] = index.plan_removal(&span(7..8).into(), Erasure::WhenWorthwhile, Offset::ZERO).try_into().unwrap();
    assert!(index.push_removal(Offset::new(9), &record));
    index
}

#[test]
fn the_layout_of_a_summary_is_pinned() {
    let wide = |numbers: &[u64]| Vec::from_iter(numbers.iter().flat_map(|number| number.to_le_bytes()));
    let narrow = |numbers: &[u32]| Vec::from_iter(numbers.iter().flat_map(|number| number.to_le_bytes()));
    let head =
        [wide(&[5, 10, 18]), narrow(&[2]), wide(&[5]), b"\x03\0\0\0a.1".into(), wide(&[8]), b"\x01\0\0\0c".into()];
    let blocks = [vec![0], narrow(&[1]), wide(&[5, 9, 96, 15, 18]), narrow(&[2, 0, 1, 1, 2])];
    let entry = |offset, subject| [wide(&[offset, offset + 10]), narrow(&[subject, 32])].concat();
    let messages = [vec![1], narrow(&[3]), entry(5, 0), entry(6, 1), entry(8, 1)];
    let removed = [wide(&[0, 9, 10, 0]), narrow(&[3]), wide(&[0, 5, 7, 8, 9, 10]), narrow(&[0, 0])];
    let records = [narrow(&[1]), wide(&[9]), narrow(&[2]), wide(&[0]), vec![0], narrow(&[0])];
    for (detail, body) in [(Detail::Blocks, blocks.concat()), (Detail::Messages, messages.concat())] {
        assert_eq!(
            summary_of(&small_index(detail)),
            [head.concat(), body, removed.concat(), records.concat()].concat()
        );
    }
}

#[test]
fn a_harmed_summary_is_refused_or_gives_an_index_that_works() {
    for summary in [Detail::Blocks, Detail::Messages].map(|detail| summary_of(&small_index(detail))) {
        assert!((0..summary.len()).all(|length| SubjectIndex::read_summary(&summary[..length]).is_none()));
        for bit in 0..summary.len() * 8 {
            let mut harmed = summary.clone();
            harmed[bit / 8] ^= 1 << (bit % 8);
            if let Some(mut index) = SubjectIndex::read_summary(&harmed) {
                assert_eq!(index.remove_before(index.end()), Ok(()));
                assert_eq!((index.count(), index.subject_count()), (0, 0), "bit {bit}");
            }
        }
    }
}

#[test]
fn a_work_queue_hides_nothing_by_itself_and_names_the_excess_among_the_counted_messages() {
    let mut limits = JetStreamSettings::default();
    limits.retention = RetentionPolicy::WorkQueue;
    limits.messages_max = Some(6);
    limits.subject_messages_max = Some(5);
    let mut index = SubjectIndex::new(Offset::ZERO, Detail::Messages);
    (0..12).for_each(|offset| index.push(message(offset, if offset < 6 { "a" } else { "b" }), Some(&limits)));
    assert_eq!(index.enforce(&limits, None), Ok(()));
    assert_eq!(index.count(), 12);

    let excess = |limits: &JetStreamSettings, end| index.excess(limits, Offset::new(end)).unwrap();
    assert_eq!(excess(&limits, 5), OffsetSet::default());
    assert_eq!(excess(&limits, 11), span(0..1).into());
    assert_eq!(excess(&limits, 12), OffsetSet::from_iter([span(0..1), span(6..7)]));
    limits.subject_messages_max = None;
    assert_eq!(excess(&limits, 6), OffsetSet::default());
    assert_eq!(excess(&limits, 11), span(0..5).into());
    limits.bytes_max = Some(3 * 32 + 1);
    assert_eq!(excess(&limits, 11), span(0..8).into());
    limits.discard = DiscardPolicy::New;
    assert_eq!(excess(&limits, 11), OffsetSet::default());

    limits.discard = DiscardPolicy::Old;
    assert!(!index.is_far_beyond(&limits));
    index.push(IndexedMessage { bytes: 1 << 28, ..message(12, "a") }, Some(&limits));
    assert!(index.is_far_beyond(&limits));
}

#[test]
fn a_search_stops_at_damaged_offsets() {
    let mut index = small_index(Detail::Blocks);
    index.note_damage(span(7..8));
    let filter = SubjectFilter(vec![Subject::new("a.1").unwrap()]);
    assert_eq!(index.first_from(&filter, Offset::new(6)), Ok(Some(Offset::new(7))));
    assert_eq!(index.damage_after(index.last_of(&filter)), Some(Offset::new(7)));
    assert_eq!(index.damage_after(index.last_of(&SubjectFilter::default())), None);
    assert_eq!(index.remove_before(Offset::new(8)), Ok(()));
    assert_eq!(index.first_from(&filter, Offset::new(6)), Ok(None));
}

#[test]
fn a_removal_leaves_out_damaged_offsets_and_then_supersedes_no_record() {
    let mut index = small_index(Detail::Blocks);
    index.note_damage(span(10..12));
    index.push(message(12, "c"), None);
    let records = index.plan_removal(&span(0..13).into(), Erasure::WhenWorthwhile, Offset::ZERO);
    let named = OffsetSet::from_iter(records.iter().flat_map(|record| record.offsets.clone()));
    assert_eq!(named, OffsetSet::from_iter([span(0..7), span(8..9), span(12..13)]));
    assert!(records.iter().all(|record| record.supersedes_before == Offset::ZERO));
}

/// Stores the records for a removal, and returns them with their offsets.
fn remove(index: &mut SubjectIndex, offset: u64, erasure: Erasure, stored_start: u64) -> Vec<(Offset, Removal)> {
    let records = index.plan_removal(&span(offset..offset + 1).into(), erasure, Offset::new(stored_start));
    let stored = Vec::from_iter((index.end().get()..).map(Offset::new).zip(records));
    stored.iter().for_each(|(offset, record)| assert!(index.push_removal(*offset, record)));
    stored
}

#[test]
fn a_mirror_keeps_what_its_source_has_truncated_and_the_record_that_names_some_of_that() {
    let [mut source, mut mirror] = [(); 2].map(|()| SubjectIndex::new(Offset::ZERO, Detail::Blocks));
    (0..8).for_each(|offset| [&mut source, &mut mirror].into_iter().for_each(|it| it.push(message(offset, "a"), None)));
    let mut records = remove(&mut source, 0, Erasure::WhenWorthwhile, 0);
    assert_eq!(source.remove_before(Offset::new(2)), Ok(()));
    source.note_stored_start(Offset::new(2));
    records.extend((2..8).flat_map(|offset| remove(&mut source, offset, Erasure::WhenWorthwhile, 2)));
    records.iter().for_each(|(offset, record)| assert!(mirror.push_removal(*offset, record)));
    assert_eq!(mirror.first().map(|(offset, _)| offset), Some(Offset::new(1)));
    assert_eq!([&source, &mirror].map(|index| index.still_needed_count(&span(8..9))), [0, 1]);
}

#[test]
fn the_newest_records_that_ask_for_erasure_stay_for_the_replicas_that_lack_it() {
    let mut index = small_index(Detail::Blocks);
    let (erasing, _) = remove(&mut index, 6, Erasure::Soon, 0).pop().unwrap();
    let later = [8, 5].map(|offset| remove(&mut index, offset, Erasure::WhenWorthwhile, 0)).concat();
    assert!(later.iter().any(|(_, record)| record.supersedes_before > erasing));
    assert!(index.disposable(&(erasing..erasing.next())).is_empty());
    for _ in 0..8 {
        let offset = index.end().get();
        index.push(message(offset, "c"), None);
        remove(&mut index, offset, Erasure::Soon, 0);
    }
    assert!(!index.disposable(&(erasing..erasing.next())).is_empty());
}

#[test]
fn a_limit_may_take_too_many_messages_while_a_removal_record_may_be_damaged() {
    let mut limits = JetStreamSettings::default();
    limits.subject_messages_max = Some(2);
    let mut index = SubjectIndex::new(Offset::ZERO, Detail::Messages);
    index.note_damage(span(2..3));
    [0, 1, 3].into_iter().for_each(|offset| index.push(message(offset, "a"), Some(&limits)));
    assert_eq!(index.enforce(&limits, None), Ok(()));
    assert!(index.may_have_taken_too_many());
    assert_eq!(index.remove_before(Offset::new(3)), Ok(()));
    assert!(!index.may_have_taken_too_many());
}

#[test]
fn only_the_message_that_was_deleted_with_erasure_waits_for_that() {
    let mut index = small_index(Detail::Blocks);
    for record in index.plan_removal(&span(6..7).into(), Erasure::Soon, Offset::ZERO) {
        assert!(index.push_removal(index.end(), &record));
    }
    assert_eq!(*index.unerased(), span(6..7).into());
    assert_eq!(index.sequence_end(), Offset::new(9));
    index.note_erased(&span(6..7).into());
    assert!(index.unerased().is_empty());
}

#[test]
fn a_block_that_was_the_newest_stays_loaded_beside_another() {
    let messages = || (0..13).map(|offset| message(offset, "a.1"));
    let mut index = SubjectIndex::default();
    messages().take(12).for_each(|message| index.push(message, None));
    let mut index = SubjectIndex::read_summary(&summary_of(&index)).unwrap();
    index.load(&span(8..12), messages());
    index.push(message(12, "a.1"), None);
    let filter = SubjectFilter(vec![Subject::new("a.1").unwrap()]);
    assert_eq!(index.count_in(&filter, &span(5..10)), Err(NotLoaded(span(4..8))));
    index.load(&span(4..8), messages());
    assert_eq!(index.count_in(&filter, &span(5..10)), Ok(5));
}

#[test]
fn bytes_are_counted_as_in_the_files_of_nats_server() {
    assert_eq!(counted_bytes(3, 0, 3), 36);
    let headers = [(&b"Nats-Msg-Id"[..], &b"1"[..]), (b"K", b"v")];
    assert_eq!(header_block_bytes(headers.into_iter()), 34);
    assert_eq!(counted_bytes(3, 34, 3), 74);
}
