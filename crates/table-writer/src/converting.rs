//! Turns fetched messages into rows. Each step is a job of the compute pool, and ends with its time slice.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use liftbridge_broker::{Decoding, MessagePart, NotDecoded};
use liftbridge_commitlog::{Record, empty_means_null, kafka_producer_time};
use liftbridge_ingest_formats::TIMESTAMP_HEADER;
use liftbridge_pool::TimeSlice;
use liftbridge_schemas::{DataType, Decoded, DecodedMessage, RecordType};
use liftbridge_tables::iceberg::{Added, Converter, DataFile, Day, FormatError};
use liftbridge_tables::{Content, Row};
use liftbridge_types::{PartitionId, Timestamp};

/// When the types of the schemas so far have so many fields together, they are forgotten.
const TYPE_FIELDS_MAX: usize = 32_768;

/// The conversion of one round.
#[derive(Debug)]
pub(crate) struct Conversion {
    pub(crate) converter: Converter,
    /// The day of the open file. `None` until the first message has decided it.
    pub(crate) day: Option<Day>,
    pub(crate) undecoded_rows: u64,
    /// The messages of earlier days are passed over, because they would be dropped at once.
    first_kept_day: Option<Day>,
    types: Types,
}

/// The messages of one fetch.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) partition: PartitionId,
    pub(crate) records: Arc<[Record]>,
    pub(crate) decoding: Decoding,
    /// How many of them are rows.
    pub(crate) done: usize,
}

/// Why a step has ended.
#[derive(Debug)]
pub(crate) enum Pause {
    /// The batch is done, or the time slice is over.
    Yield,
    /// This file is complete.
    File(DataFile),
    /// The next message is of this day.
    OtherDay(Day),
    /// The next message needs a schema.
    Schema(NotDecoded),
    Failed(FormatError),
}

#[derive(Debug, Default)]
struct Types {
    known: BTreeMap<TypeName, DataType>,
    field_count: usize,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TypeName {
    part: MessagePart,
    schema_id: i32,
    record: RecordType,
}

impl Conversion {
    pub(crate) fn new(converter: Converter, first_kept_day: Option<Day>) -> Self {
        Self { converter, day: None, undecoded_rows: 0, first_kept_day, types: Types::default() }
    }

    pub(crate) fn step(&mut self, batch: &mut Batch) -> Pause {
        let slice = TimeSlice::begin();
        while let Some(record) = batch.records.get(batch.done) {
            let day = Day::of(record.time);
            if self.first_kept_day.is_some_and(|first| day < first) {
                batch.done += 1;
                continue;
            }
            let decoded = match self.types.decode(&batch.decoding, record) {
                Ok(decoded) => decoded,
                Err(obstacle) => return Pause::Schema(obstacle),
            };
            if *self.day.get_or_insert(day) != day {
                return Pause::OtherDay(day);
            }
            match self.converter.add(&self.types.row_of(batch.partition, record, &decoded)) {
                Ok(Added::Yes) => {
                    self.undecoded_rows += u64::from(matches!(decoded.value, Some(Err(_))));
                    batch.done += 1;
                }
                Ok(Added::NeedsFile) => return self.finish(),
                Ok(Added::NeedsColumns) => return self.change_columns(batch),
                Err(error) => return Pause::Failed(error),
            }
            if slice.is_over() {
                break;
            }
        }
        Pause::Yield
    }

    fn finish(&mut self) -> Pause {
        self.converter.finish().map_or_else(Pause::Failed, |file| file.map_or(Pause::Yield, Pause::File))
    }

    /// Shows the new columns the rest of the batch, so that one file is enough for all of it.
    fn change_columns(&mut self, batch: &Batch) -> Pause {
        let pause = self.finish();
        let slice = TimeSlice::begin();
        for record in batch.records.iter().skip(batch.done + 1).take_while(|_| !slice.is_over()) {
            if let Ok(decoded) = self.types.decode(&batch.decoding, record) {
                self.converter.expect(&self.types.row_of(batch.partition, record, &decoded));
            }
        }
        self.converter.settle();
        pause
    }
}

impl Types {
    /// Decodes a message, and learns the types of its schemas.
    fn decode(&mut self, decoding: &Decoding, record: &Record) -> Result<DecodedMessage, NotDecoded> {
        if self.field_count > TYPE_FIELDS_MAX {
            *self = Self::default();
        }
        let message = decoding.decode_exactly(record)?;
        let value = message.value.as_ref().and_then(|value| value.as_ref().ok());
        for (part, decoded) in [(MessagePart::Key, message.key.as_ref()), (MessagePart::Value, value)] {
            if let Some(decoded) = decoded
                && let Entry::Vacant(unknown) = self.known.entry(TypeName::of(part, decoded))
            {
                self.field_count += field_count(unknown.insert(decoding.data_type(part, decoded)?));
            }
        }
        Ok(message)
    }

    fn row_of<'a>(&'a self, partition: PartitionId, record: &'a Record, decoded: &'a DecodedMessage) -> Row<'a> {
        let type_of = |part, decoded| self.known.get(&TypeName::of(part, decoded)).unwrap_or(&DataType::Json);
        let headers = || record.headers.iter().map(|header| (&header.name[..], &header.value[..]));
        let content = match &decoded.value {
            Some(Ok(value)) => Content::Decoded(value, type_of(MessagePart::Value, value)),
            Some(Err(reason)) => Content::Undecoded(&record.value, reason),
            None if record.value.is_empty() && empty_means_null(record.key.is_some(), headers()) => Content::Tombstone,
            None => Content::Plain(&record.value),
        };
        let time_of_point = || {
            let (_, nanos) = headers().rfind(|(name, _)| *name == TIMESTAMP_HEADER.as_bytes())?;
            str::from_utf8(nanos).ok()?.parse().ok().map(Timestamp::from_nanos)
        };
        Row {
            partition: partition.get(),
            offset: record.offset,
            time: record.time,
            producer_time: time_of_point().or_else(|| kafka_producer_time(headers())),
            key: record.key.as_deref(),
            decoded_key: decoded.key.as_ref().map(|key| (key, type_of(MessagePart::Key, key))),
            headers: headers().collect(),
            content,
        }
    }
}

impl TypeName {
    fn of(part: MessagePart, decoded: &Decoded) -> Self {
        Self { part, schema_id: decoded.schema_id, record: decoded.record }
    }
}

fn field_count(data_type: &DataType) -> usize {
    1 + match data_type.innermost() {
        DataType::Record(fields) => fields.iter().map(|field| field_count(&field.data_type)).sum(),
        DataType::Union(branches) => branches.iter().map(|branch| field_count(&branch.data_type)).sum(),
        _ => 0,
    }
}
