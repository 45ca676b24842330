//! One stream of the Go cluster, ready for its import.

use liftbridge_types::{PartitionId, StreamName, Subject, Timestamp};

use crate::cluster::{GoCluster, GoStream};
use crate::error::GoError;
use crate::partition::{Batches, GoPartition, Reading};

/// A stream with the best copy of each partition.
#[derive(Debug)]
pub struct Source {
    /// Its name.
    pub name: StreamName,
    /// Its subject.
    pub subject: Subject,
    /// Its settings say whether the new stream is encrypted.
    pub stream: GoStream,
    partitions: Vec<GoPartition>,
    reading: Reading,
}

impl Source {
    /// Reads all partitions once, so that an import fails before it has changed anything. Adds what the user should
    /// know to `notes`. The subject in `reading` is ignored.
    pub fn survey(
        cluster: &GoCluster,
        stream: &GoStream,
        reading: &Reading,
        notes: &mut Vec<String>,
    ) -> Result<Self, GoError> {
        let unfit = |reason: &dyn std::fmt::Display| GoError::UnfitStream {
            stream: stream.name.clone(),
            reason: reason.to_string(),
        };
        let name = StreamName::new(&stream.name).map_err(|error| unfit(&error))?;
        let partitions = (0..stream.partitions).map(|number| cluster.partition(&stream.name, number));
        let partitions = partitions.collect::<Result<Vec<_>, _>>()?;
        let subject = partitions.first().map(|first| stream.subject_with(first)).unwrap_or_default();
        let subject = Subject::new(&subject).map_err(|error| unfit(&error))?;
        notes.extend(partitions.iter().flat_map(|partition| partition.faults.clone()));
        if stream.subject.is_none() {
            notes.push(format!(
                "the settings of `{name}` were not found: it gets the subject `{subject}` and the defaults"
            ));
        }
        let (key, is_encrypted) =
            (reading.key.as_ref(), reading.is_encrypted || stream.settings.encryption == Some(true));
        let reading = Reading { is_encrypted, ..reading.clone() };
        let mut source = Self { name, subject, stream: stream.clone(), partitions, reading };
        for (id, partition) in source.numbered() {
            source.batches(id, partition)?.next_batch()?;
        }
        if is_encrypted || key.is_some_and(|key| source.partitions.iter().any(|it| it.is_encrypted_with(key))) {
            source.stream.settings.encryption = Some(true);
        } else if source.partitions.iter().any(GoPartition::looks_encrypted) {
            let name = &source.name;
            notes.push(format!(
                "the values of `{name}` look encrypted, and stay as they are: check `LIFTBRIDGE_ENCRYPTION_KEY`"
            ));
        }
        Ok(source)
    }

    /// The partitions with their numbers.
    pub fn numbered(&self) -> impl Iterator<Item = (PartitionId, &GoPartition)> {
        (0..).map_while(PartitionId::from_wire).zip(&self.partitions)
    }

    /// The messages of one of them.
    pub fn batches<'a>(&self, id: PartitionId, partition: &'a GoPartition) -> Result<Batches<'a>, GoError> {
        partition.batches(Reading { subject: self.subject.of_partition(id).to_string(), ..self.reading.clone() })
    }

    /// Whether the stream has a partition with this number.
    pub fn has_partition(&self, number: i32) -> bool {
        usize::try_from(number).is_ok_and(|number| number < self.partitions.len())
    }

    /// The time of its oldest message.
    pub fn oldest_time(&self) -> Option<Timestamp> {
        self.partitions.iter().filter_map(|partition| partition.oldest_time).min()
    }
}
