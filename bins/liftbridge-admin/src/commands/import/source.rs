//! One stream of the Go cluster, ready for its import.

use liftbridge_go_directory::{Batches, GoCluster, GoError, GoKey, GoPartition, GoStream, Reading};
use liftbridge_types::{PartitionId, StreamName, Subject, Timestamp};

use super::ImportArguments;
use crate::failure::Failure;
use crate::values;

#[derive(Debug)]
pub(super) struct Source {
    pub(super) name: StreamName,
    pub(super) subject: Subject,
    /// Its settings say whether the new stream is encrypted.
    pub(super) stream: GoStream,
    pub(super) partitions: Vec<GoPartition>,
    reading: Reading,
}

impl Source {
    /// Reads all partitions once, so that an import fails before it has changed anything.
    pub(super) fn survey(
        cluster: &GoCluster,
        stream: &GoStream,
        key: Option<&GoKey>,
        arguments: &ImportArguments,
        notes: &mut Vec<String>,
    ) -> Result<Self, Failure> {
        let unfit = |reason: &dyn std::fmt::Display| Failure::BadInput {
            place: format!("stream `{}`", stream.name),
            reason: format!("{reason}; leave it out with --streams"),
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
        let is_encrypted = arguments.encrypted || stream.settings.encryption == Some(true);
        let reading = Reading {
            key: key.cloned(),
            is_encrypted,
            committed_only: arguments.committed_only,
            now: Some(values::now()),
            ..Reading::default()
        };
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

    pub(super) fn numbered(&self) -> impl Iterator<Item = (PartitionId, &GoPartition)> {
        (0..).map_while(PartitionId::from_wire).zip(&self.partitions)
    }

    pub(super) fn batches<'a>(&self, id: PartitionId, partition: &'a GoPartition) -> Result<Batches<'a>, GoError> {
        partition.batches(Reading { subject: self.subject.of_partition(id).to_string(), ..self.reading.clone() })
    }

    pub(super) fn oldest_time(&self) -> Option<Timestamp> {
        self.partitions.iter().filter_map(|partition| partition.oldest_time).min()
    }
}
