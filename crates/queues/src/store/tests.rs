use std::collections::BTreeSet;
use std::sync::Arc;

use liftbridge_types::{LeaderEpoch, Message, Timestamp};
use proptest::prelude::*;

use super::*;
use crate::state::{ABSENT_WORKER, FinalFailure, PendingRange, Reason, Suspicion, Totals};

fn claim(queue: u64, epoch: u64) -> Head {
    let stream_partition = StreamPartition { stream: StreamId::new(3), partition: PartitionId::new(4).unwrap() };
    Head::new(StateId { queue, generation: 2, stream_partition }, LeaderEpoch::new(epoch), Offset::ZERO)
}

/// The next write after `head`, in which these offsets are pending.
fn change(head: Head, next_offset: u64, pending: &[u64]) -> State {
    let page = |offset: &u64| Page::with_pending(offset / 1024, [Offset::new(*offset)]);
    let head = Head { write: head.write + 1, confirmed: head.write, next_offset: Offset::new(next_offset), ..head };
    State { head, pages: pending.iter().map(page).collect() }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn reloaded(log: &[Message], has_damage: bool) -> Store {
    let mut store = Store::new(u64::MAX);
    for (offset, Message { key, value, headers }) in (0..).map(Offset::new).zip(log.iter().cloned()) {
        store.replay(&Record { offset, time: Timestamp::EPOCH, key, value, headers }).unwrap();
    }
    if has_damage {
        store.on_damage(Offset::ZERO);
    }
    store.begin(0);
    store
}

#[test]
fn only_the_last_load_may_write_and_only_in_order() {
    let mut store = Store::new(u64::MAX);
    let former = store.load(claim(1, 5), None, IfMissing::Create).unwrap().head;
    let head = store.load(claim(1, 6), None, IfMissing::Create).unwrap().head;
    assert_eq!(store.load(claim(1, 5), None, IfMissing::Create), None);
    assert!(!store.save(&change(former, 10, &[])));

    let first = change(head, 10, &[]);
    let second = change(Head { write: 1, ..head }, 20, &[]);
    assert!(!store.save(&second), "the store has lost a write that was confirmed");
    assert!(store.save(&State { head: Head { confirmed: 0, ..second.head }, ..second }));
    assert!(!store.save(&first), "it has come late");
}

#[test]
fn without_room_only_states_that_exist_are_loaded() {
    let mut store = Store::new(u64::MAX);
    store.load(claim(1, 5), None, IfMissing::Create);
    assert!(store.load(claim(1, 5), None, IfMissing::Skip).is_some());
    assert_eq!(store.load(claim(2, 5), None, IfMissing::Skip), None);
}

#[test]
fn deleted_queues_leave_no_keys_and_no_memory_behind() {
    let mut store = Store::new(100);
    let owner = Owner::user("ada");
    for queue in 1..100 {
        let head = store.load(claim(queue, 5), Some(&owner), IfMissing::Create).unwrap().head;
        store.save(&change(head, 1 << 40, &[queue << 20, queue << 30]));
        store.remove(head.id);
    }
    assert_eq!(BTreeSet::from_iter(store.effects.records.iter().map(|record| &record.key)).len(), 3);
    assert_eq!(store.table_use().share.used, 0);
    assert_eq!(reloaded(&store.effects.records, false).ids().count(), 0);
}

#[test]
fn after_the_loss_of_a_page_its_messages_come_again() {
    let mut store = Store::new(u64::MAX);
    for queue in [1, 2] {
        let head = store.load(claim(queue, 5), None, IfMissing::Create).unwrap().head;
        store.save(&change(head, 9000, &[2050, 5000]));
    }
    store.effects.records.remove(2);
    let store = reloaded(&store.effects.records, true);
    let reaches = [1, 2].map(|queue| store.read(claim(queue, 5).id).unwrap().head.next_offset.get());
    assert_eq!(reaches, [2048, 9000]);
}

/// Never change these bytes: an upgrade must not bring back messages that are done.
#[test]
fn the_records_have_the_bytes_of_feature_level_13() {
    let final_failure = Arc::new(FinalFailure { reason: Reason::Rejected, error: "no".to_owned(), at: 300 });
    let phases =
        [Phase::Available, Phase::Waiting { due: 200, delay: 100 }, Phase::DeadLettering { final_failure, write: 0 }];
    let pending = (1030..).step_by(10).map(Offset::new).zip(phases);
    let pending = pending.map(|(start, phase)| PendingRange {
        tries: 3,
        suspicion: Suspicion::Noticed,
        phase,
        ..PendingRange::available(start..start.plus(2), 99)
    });
    let mut store = Store::new(u64::MAX);
    let head = store.load(claim(1, 5), Some(&Owner::user("a")), IfMissing::Create).unwrap().head;
    let next_offset_epoch = LeaderEpoch::new(5);
    let totals = Totals::from_numbers([1, 2, 3, 4, 5, 6, 7, 8]);
    let head = Head { next_offset_epoch, totals, ..change(head, 2000, &[]).head };
    let state = State { head, pages: vec![Page { pending: pending.collect(), ..Page::empty(1) }] };
    store.save(&state);

    let log = &store.effects.records[1..];
    let stored = Vec::from_iter(log.iter().map(|it| format!("{} {}", hex(it.key.as_ref().unwrap()), hex(&it.value))));
    let page = "00000001 020102030401060203016300100203016301c801641a020301630201ac02026e6f";
    assert_eq!(stored, [page, "00000000 010102030405010100d00f0501020304050607088008abbcf2e60c06757365723a61"]);
    assert_eq!(reloaded(log, true).read(head.id), Some(state));
}

/// Never change these bytes either.
#[test]
fn a_page_has_the_bytes_of_feature_level_17() {
    let mut page = Page::with_pending(1, [Offset::new(1024)]);
    page.pending[0].serial = 9;
    page.pending[0].phase = Phase::InFlight { worker: ABSENT_WORKER, until: 100 };
    page.deferred.earliest_due = 5;
    page.deferred.latest_due = 6;
    [1026, 1027, 1030].into_iter().for_each(|offset| page.deferred.delayed.insert(Offset::new(offset)));
    page.deferred.blocked.words[1..].fill(0x55);

    let parts = ["01", "000100000003090464", "800805060202020601", "81080000", &"55".repeat(15)];
    assert_eq!(hex(&page.encode()), parts.concat());
    assert_eq!(Page::decode(&page.encode()).as_ref(), Ok(&page));

    page.deferred.blocked.insert(Offset::new(1026));
    assert!(Page::decode(&page.encode()).is_err(), "a message is delayed and blocked");
}

proptest! {
    #[test]
    fn no_record_causes_a_panic(kind in 0..3_u8, bytes in prop::collection::vec(prop_oneof![0..4_u8, any::<u8>()], 0..60)) {
        if let Ok(Some(Entry::Page(_, page))) = record::decode(&[&[kind], &bytes[..]].concat()) {
            prop_assert_eq!(Page::decode(&page.encode()), Ok(*page));
        }
    }
}

#[test]
fn the_lease_of_a_replay_ends_with_its_write_or_its_time() {
    let mut store = Store::new(u64::MAX);
    let ordinary = store.load(claim(1, 5), None, IfMissing::Create).unwrap().head;
    store.begin_lease(ordinary.id, 100);
    assert!(!store.is_leased(ordinary.id, 100));

    let id = StateId { generation: StateId::REPLAYS, ..ordinary.id };
    let head = store.load(Head { id, ..claim(1, 0) }, None, IfMissing::Create).unwrap().head;
    store.begin_lease(id, 100);
    assert!(store.is_leased(id, 101));
    assert!(reloaded(&store.effects.records, false).is_leased(id, 101));
    assert!(!store.is_leased(id, 100 + LEASE_MILLIS));
    assert!(store.save(&change(head, 10, &[])));
    assert!(!store.is_leased(id, 101));
    assert!(!reloaded(&store.effects.records, false).is_leased(id, 101));
}
