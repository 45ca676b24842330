//! Decodes and searches messages in the compute pool. A few stored bytes can stand for megabytes of JSON, so each step
//! has a bound on its time, and its results count against their user's memory.

use std::collections::VecDeque;
use std::sync::Arc;

use liftbridge_broker::{Decoding, Record};
use liftbridge_pool::{Claim, TimeSlice};
use liftbridge_schemas::Decoded;

use crate::context::Caller;

/// A value as JSON, or why it has none. `None` for a tombstone.
pub(crate) type DecodedJson = Option<Result<Decoded, String>>;

/// What a step makes of one message.
pub(crate) trait Output: Send + 'static {
    fn memory_bytes(&self) -> usize;
}

impl Output for DecodedJson {
    fn memory_bytes(&self) -> usize {
        self.as_ref().map_or(0, |decoded| decoded.as_ref().map_or_else(String::len, |it| it.json.len()))
    }
}

/// One step over the next messages of a stream.
pub(crate) struct DecodeStep<'a> {
    pub(crate) caller: &'a Caller,
    pub(crate) stream: &'a str,
    pub(crate) records: Arc<[Record]>,
    /// An empty claim for the outputs.
    pub(crate) memory: Claim,
    /// The step ends once its outputs have more bytes.
    pub(crate) bytes_target: usize,
}

/// The outputs for the first messages of a step, in their order.
pub(crate) struct Outputs<T> {
    pub(crate) each: VecDeque<T>,
    pub(crate) memory: Claim,
    /// The size of the next output, if its user had no room for it.
    lacking_bytes: usize,
}

impl DecodeStep<'_> {
    /// Makes the output of at least one message, if there is one. It waits while the user has no room for that.
    pub(crate) async fn run<T: Output>(
        self,
        output_of: impl Fn(&Decoding, &Record) -> T + Clone + Send + 'static,
    ) -> Outputs<T> {
        let Self { caller: Caller { broker, gate }, stream, records, memory, bytes_target } = self;
        let mut outputs = Outputs { each: VecDeque::new(), memory, lacking_bytes: 0 };
        while outputs.each.is_empty() && !records.is_empty() {
            outputs.memory.resize(outputs.lacking_bytes).await;
            let decoding = Box::pin(gate.decoding(broker, stream, &records)).await;
            let records = Arc::clone(&records);
            let output_of = output_of.clone();
            let job = move || {
                let prepared = records.iter().take(decoding.message_count());
                outputs.fill(prepared.map(|record| output_of(&decoding, record)), bytes_target);
                outputs
            };
            outputs = broker.compute().run(Some(gate.owner()), job).await;
        }
        outputs
    }
}

impl<T: Output> Outputs<T> {
    fn fill(&mut self, outputs: impl Iterator<Item = T>, bytes_target: usize) {
        let slice = TimeSlice::begin();
        let mut bytes = 0;
        for output in outputs {
            bytes += output.memory_bytes();
            if !self.memory.try_resize(bytes) {
                // It is made again later. Keeping it meanwhile would take the memory that its user lacks.
                self.lacking_bytes = output.memory_bytes();
                return;
            }
            self.each.push_back(output);
            if bytes > bytes_target || slice.is_over() {
                return;
            }
        }
    }
}
