//! Chooses the partition of each row. A row is bad if the stream lacks its partition, or would refuse its delay.

use std::sync::atomic::{AtomicBool, Ordering};

use liftbridge_broker::{Broker, StreamOutline};
use liftbridge_ingest_formats::{BadRow, Parser, Row};
use liftbridge_listener::StoredContext;
use liftbridge_types::Message;

use crate::refusal::{Code, Refusal};

/// The partitions for the rows of one request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Routing<'a> {
    pub(super) broker: &'a Broker,
    pub(super) stream: &'a StreamOutline,
    /// The partition that the request names for all its rows.
    pub(super) named: Option<u32>,
    /// The partition of rows without a key. It is one for the whole request, so that a file stays in order.
    pub(super) keyless: u32,
    /// Set once a key has chosen a partition.
    pub(super) has_hashed: &'a AtomicBool,
    /// The request's trace context, and the most bytes of a message that gets it.
    pub(super) context: (&'a StoredContext, usize),
}

impl Routing<'_> {
    /// The parser's next row with its partition.
    pub(super) fn next_row(&self, parser: &mut Parser) -> Option<Result<(u32, Message), BadRow>> {
        let row = parser.next_row()?;
        Some(self.route(row, parser))
    }

    /// Adds the partition to the row that the parser has read last.
    #[inline]
    pub(super) fn route(&self, row: Result<Row, BadRow>, parser: &mut Parser) -> Result<(u32, Message), BadRow> {
        row.and_then(|Row { mut message, partition }| {
            if let Err(error) = self.broker.publishing().dry_run_delay(self.stream.name.as_str(), &message) {
                return Err(parser.refuse_last(error.to_string()));
            }
            self.context.0.add_to(&mut message, self.context.1);
            let partition = self.named.or(partition).or_else(|| {
                partition_of_key(&message, self.stream).inspect(|_| self.has_hashed.store(true, Ordering::Relaxed))
            });
            match (partition.unwrap_or(self.keyless), self.stream.partition_count) {
                (partition, count) if partition < count => Ok((partition, message)),
                (partition, count) => Err(parser.refuse_last(Refusal::no_partition(partition, count).error)),
            }
        })
    }

    pub(super) fn check_writable(&self, partition: u32) -> Result<(), Refusal> {
        match self.stream.is_readonly(partition) {
            true => Err(Refusal::new(Code::Readonly, format!("partition {partition} is read-only"))),
            false => Ok(()),
        }
    }
}

/// The partition of a message with a key.
pub(crate) fn partition_of_key(message: &Message, stream: &StreamOutline) -> Option<u32> {
    message.key.as_ref().map(|key| stream.partition_of_key(key))
}
