//! Copies into a topic that gives the records new offsets, and may have other writers.
//!
//! Each batch takes two steps: the checkpoint names it, and then an idempotent producer sends it. A batch that the
//! checkpoint names is sent again after a trouble, and the target stores it only if it lacks it.

use liftbridge_commitlog::kafka::{KafkaBatch, KafkaHead, KafkaProducer, KafkaWriter};
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::init_producer_id;
use liftbridge_types::{Codec, Sequence};

use super::Attempt;
use super::committed::PLAIN_BYTES_MAX;
use crate::checkpoint::{Checkpoint, Sending};
use crate::progress::Run;
use crate::trouble::Trouble;

/// The size of the records of a batch before compression, unless the target takes less.
const BATCH_BYTES_TARGET: usize = 900_000;
/// What a record takes besides its payload, at most: five lengths and deltas, and two more for each header.
const RECORD_BYTES: usize = 40;
const HEADER_BYTES: usize = 10;

/// Records on their way into one batch for the target.
#[derive(Debug, Default)]
struct Piece {
    writer: KafkaWriter,
    codec: Option<Codec>,
    /// The offset in the source after its last record.
    source_end: i64,
}

impl Piece {
    /// The batch, and what the checkpoint says about it.
    fn seal(mut self, producer: i64, sequence: i32) -> (KafkaBatch, Sending) {
        let record_count = self.writer.record_count();
        let head = KafkaHead {
            codec: self.codec.unwrap_or(Codec::None),
            last_offset_delta: record_count.saturating_sub(1),
            producer: Some(KafkaProducer { id: producer, epoch: 0, base_sequence: sequence }),
            ..KafkaHead::default()
        };
        (self.writer.finish(0, -1, head), Sending { producer, sequence, record_count, source_end: self.source_end })
    }
}

/// Adds the records before the offset `end` to `pieces`. Begins a new piece when the last one would exceed `bytes_max`.
fn gather(batch: &KafkaBatch, end: i64, bytes_max: usize, pieces: &mut Vec<Piece>) -> Result<(), Trouble> {
    let gathered = batch.records(PLAIN_BYTES_MAX).and_then(|records| {
        records.visit(|_, record| {
            let offset = batch.base_offset.saturating_add(record.offset_delta.into());
            let bytes = record.payload_bytes() + RECORD_BYTES + HEADER_BYTES * record.headers().count();
            if offset < end && pieces.last().is_none_or(|last| last.writer.bytes().saturating_add(bytes) > bytes_max) {
                pieces.push(Piece::default());
            }
            if let Some(piece) = pieces.last_mut().filter(|_| offset < end) {
                piece.codec.get_or_insert(batch.head().codec);
                piece.writer.copy(piece.writer.record_count(), &record);
                piece.source_end = offset.saturating_add(1);
            }
            Ok(())
        })
    });
    gathered.map_err(|error| {
        Trouble::lasting(format!("cannot read the batch at the offset {}: {error}", batch.base_offset))
    })
}

impl Attempt<'_> {
    pub(super) async fn append(&mut self) -> Result<(), Trouble> {
        let target_start = self.target.start().await?;
        self.copying.progress.lock().target_start = Some(target_start);
        self.stored.run.clone().into_iter().for_each(|run| self.copying.progress.lock().note_run(run));
        let mut next = match self.stored.sending {
            Some(sending) => self.send_again(sending).await?,
            None => self.stored.next,
        };
        // A new producer for each attempt: the sequences of the former one are not certain any more.
        let (producer, mut sequence) = (self.new_producer().await?, Sequence::ZERO);
        let bytes_max = BATCH_BYTES_TARGET.min(self.copying.route.batch_bytes_max.saturating_sub(100));
        while !self.reach(next) {
            let fetched = self.fetch(next).await?;
            let (is_idle, mut pieces) = (fetched.batches.is_empty(), Vec::new());
            let mut batches = fetched.batches.iter().peekable();
            while let Some(batch) = batches.next() {
                gather(batch, i64::MAX, bytes_max, &mut pieces)?;
                // The last piece may get records of the next batch.
                let open = batches.peek().and_then(|_| pieces.pop());
                for piece in std::mem::replace(&mut pieces, Vec::from_iter(open)) {
                    let (batch, sending) = piece.seal(producer, sequence.get().cast_signed());
                    self.store(self.checkpoint(next, Some(sending))).await?;
                    next = self.send(batch, next, sending).await?;
                    sequence = sequence.plus(sending.record_count);
                }
            }
            next = fetched.end;
            if is_idle && (self.stored != self.checkpoint(next, None) || self.is_renewal_due()) {
                self.store(self.checkpoint(next, None)).await?;
            }
        }
        self.store(self.checkpoint(next, None)).await
    }

    fn checkpoint(&self, next: i64, sending: Option<Sending>) -> Checkpoint {
        Checkpoint { next, run: self.copying.progress.lock().newest_run(), sending, ..self.stored }
    }

    /// Returns the offset of the source at which to go on.
    async fn send(&self, batch: KafkaBatch, source_start: i64, sending: Sending) -> Result<i64, Trouble> {
        let start = self.target.produce(vec![batch]).await?;
        let run = Run {
            source: source_start..sending.source_end,
            target: start..start.saturating_add(sending.record_count.into()),
        };
        self.copying.progress.lock().note_run(run);
        self.count(sending.record_count);
        Ok(sending.source_end)
    }

    /// Makes sure that the batch of the checkpoint is in the target, or never will be. Returns where to go on.
    async fn send_again(&self, noted: Sending) -> Result<i64, Trouble> {
        let (start, mut pieces) = (self.stored.next, Vec::new());
        let mut next = start;
        while next < noted.source_end {
            let fetched = self.fetch(next).await?;
            fetched.batches.iter().try_for_each(|batch| gather(batch, noted.source_end, usize::MAX, &mut pieces))?;
            next = fetched.end;
        }
        // Compaction may have removed some of its records since, or all.
        let Some(piece) = pieces.pop() else { return Ok(noted.source_end) };
        let (batch, sending) = Piece { source_end: noted.source_end, ..piece }.seal(noted.producer, noted.sequence);
        match self.send(batch, start, sending).await {
            // The target has the longer batch, and does not recognise the shorter one.
            Err(trouble) if trouble.code == Some(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER) && sending != noted => {
                Ok(noted.source_end)
            }
            // The target would have recognised the same batch. So it lacks it, and takes no more from that producer.
            Err(trouble)
                if matches!(
                    trouble.code,
                    Some(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER | ErrorCode::UNKNOWN_PRODUCER_ID)
                ) =>
            {
                Ok(start)
            }
            outcome => outcome,
        }
    }

    async fn new_producer(&self) -> Result<i64, Trouble> {
        let given = self.copying.shared.target.call_any(&init_producer_id::Request::default()).await?;
        Trouble::check("get a producer id", given.error_code, None).map(|()| given.producer_id)
    }
}
