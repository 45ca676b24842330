use liftbridge_commitlog::scan::log_files;

use super::*;
use crate::opening::storage;
use crate::testing::Busy;

#[test]
fn files_that_are_replaced_under_a_walk_are_not_damaged() {
    for compacted_after in 0..40 {
        let mut busy = Busy::new();
        let path = busy.path().to_owned();
        let (mut batches, mut seen) = (0, Vec::new());
        let damaged = Walk::new(&path, &KeySources::default(), Offset::ZERO).run::<ToolError>(|_, item, _| {
            if batches == compacted_after {
                busy.compact();
            }
            batches += 1;
            let ScanItem::Batch { batch, .. } = item else { panic!("{item:?}") };
            seen.extend(batch.records().map(|record| record.unwrap().offset.get()));
            Ok(())
        });
        assert_eq!(damaged.unwrap(), 0, "compacted after {compacted_after}");
        Busy::check(&seen);
    }
}

#[test]
fn damage_is_met_once_and_counted() {
    let busy = Busy::new();
    let files = log_files(&*storage(busy.path()).unwrap()).unwrap();
    let path = busy.path().join(&files[3].name);
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[50] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    let mut stretches = Vec::new();
    let damaged = Walk::new(busy.path(), &KeySources::default(), Offset::ZERO).run::<ToolError>(|file, item, _| {
        if let ScanItem::Damaged { first, .. } = item {
            stretches.push((file.to_owned(), *first));
        }
        Ok(())
    });
    assert_eq!((damaged.unwrap(), stretches), (1, vec![(files[3].name.clone(), Offset::new(3))]));
}

#[test]
fn missing_files_are_counted_from_the_offset_where_the_walk_begins() {
    let busy = Busy::new();
    let files = log_files(&*storage(busy.path()).unwrap()).unwrap();
    let count = |from| {
        Walk::new(busy.path(), &KeySources::default(), Offset::new(from)).run::<ToolError>(|_, _, _| Ok(())).unwrap()
    };
    for (gone, file) in [(1, &files[3]), (2, &files[0])] {
        std::fs::remove_file(busy.path().join(&file.name)).unwrap();
        assert_eq!(count(0), gone, "without {}", file.name);
    }
    assert_eq!((count(1), count(4)), (1, 0));
}
