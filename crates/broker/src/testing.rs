//! For the tests of the listeners: one of each refusal of a message, and a file that records what a listener answers.

use std::fs;
use std::path::Path;

use liftbridge_partition::{MetadataUnavailable, NoMajority, PublishError};
use liftbridge_types::{BrokerId, InvalidDelay, InvalidMessageId, InvalidTimeToLive, Offset, PartitionId, Sequence};

/// One of each reason why the metadata cannot be changed.
pub fn metadata_errors() -> [MetadataUnavailable; 4] {
    [
        MetadataUnavailable::NoLeader { why: None },
        MetadataUnavailable::LogFailed { reason: "disk gone".to_owned() },
        MetadataUnavailable::TooLarge { bytes: 9, limit: 8 },
        MetadataUnavailable::ShuttingDown,
    ]
}

/// One of each reason why a message is not acknowledged.
pub fn publish_errors() -> Vec<PublishError> {
    use PublishError as E;
    let last = Sequence::wrapping(7);
    let mut errors = vec![
        E::NoStream,
        E::StreamNotFound { stream: "orders".to_owned() },
        E::PartitionNotFound { partition: 3 },
        E::InvalidSubject,
        E::Readonly { partition: PartitionId::default() },
        E::AckPolicyRequired,
        E::IncorrectOffset { expected: 4, next: Offset::new(5) },
        E::TooLarge { bytes: 9, limit: 8 },
        E::TooManyHeaders { headers: 9, limit: 8 },
        E::InvalidTimeToLive(InvalidTimeToLive),
        E::InvalidDelay(InvalidDelay::Negative),
        E::InvalidMessageId(InvalidMessageId),
        E::StampNeedsAll,
        E::OutOfSequence { last },
        E::SequenceForgotten { last },
        E::Fenced,
        E::ProducerOfAnother,
        E::EpochNotGiven,
        E::EpochAhead,
        E::UnknownProducer,
        E::TooManyProducers,
        E::StampsLost,
        liftbridge_partition::JetStreamRefusal::OtherSubject.into(),
        liftbridge_partition::JetStreamRefusal::MessagesFull.into(),
        liftbridge_partition::JetStreamRefusal::BytesFull.into(),
        liftbridge_partition::JetStreamRefusal::IndexFull.into(),
        liftbridge_partition::JetStreamRefusal::IndexNotReady.into(),
        E::PartlyStored,
        E::NotCommitted,
        E::DiskFull,
        E::FilesExhausted,
        E::Offline { reason: "disk gone".to_owned() },
        E::TooFewInSync { in_sync_count: 1, minimum: 2 },
        E::Overloaded { waiting_bytes: 9 },
        E::NotLeader,
        E::Switching,
        E::AfterRefused,
        E::NoMajority(NoMajority { missing: BrokerId::new("b").into_iter().collect() }),
        E::LeadershipMoved,
        E::LeaderLost,
        E::Closed,
        E::WentOffline { reason: "disk gone".to_owned() },
        E::Stopped,
        E::ShuttingDown,
        E::DiskFull.after_others(),
    ];
    errors.extend(metadata_errors().map(E::Resume));
    errors
}

/// Compares `lines` with the file. With the environment variable `RECORD`, it writes the file first.
///
/// # Panics
/// If a line differs, or the file cannot be read.
pub fn assert_recorded(file: impl AsRef<Path>, lines: impl IntoIterator<Item = String>) {
    let lines: Vec<String> = lines.into_iter().collect();
    if std::env::var_os("RECORD").is_some() {
        fs::write(&file, lines.join("\n") + "\n").expect("the file can be written");
    }
    let recorded = fs::read_to_string(&file).expect("the file exists");
    for (recorded, line) in recorded.lines().zip(&lines) {
        assert_eq!(line, recorded, "clients rely on this answer. After a wanted change, run the test with RECORD=1");
    }
    assert_eq!(lines.len(), recorded.lines().count(), "after a wanted change, run the test with RECORD=1");
}
