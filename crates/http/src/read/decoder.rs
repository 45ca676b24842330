//! Decodes and searches messages in the compute pool. A few stored bytes can stand for megabytes of JSON, so each step
//! has a bound on its time, and its results count against their user's memory.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::{Decoding, Record};
use liftbridge_pool::{Claim, TimeSlice};
use liftbridge_schemas::DecodedMessage;
use tokio::time::{Instant, timeout_at};

use crate::context::Caller;
use crate::refusal::Refusal;

/// An answer about a queue is full when its decoded values have this size.
const DECODED_BYTES_TARGET: usize = 1024 * 1024;

/// How long it waits for its first decoded value, and for the further ones. The locks of a take are running meanwhile.
const FIRST_VALUE_TIME_MAX: Duration = Duration::from_secs(10);
const FURTHER_VALUES_TIME_MAX: Duration = Duration::from_millis(500);

/// What a step makes of one message.
pub(crate) trait Output: Send + 'static {
    fn memory_bytes(&self) -> usize;
}

impl Output for DecodedMessage {
    fn memory_bytes(&self) -> usize {
        let value =
            self.value.as_ref().map_or(0, |decoded| decoded.as_ref().map_or_else(String::len, |it| it.json.len()));
        value + self.key.as_ref().map_or(0, |key| key.json.len())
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

/// A message, and the stream whose schema it has.
pub(crate) struct StreamRecord<'a> {
    pub(crate) stream: &'a str,
    pub(crate) record: &'a Record,
}

#[derive(Default)]
pub(crate) struct DecodedValues {
    pub(crate) values: Vec<DecodedMessage>,
    memory: Vec<Claim>,
}

/// The values of as many of the first messages as fit into one answer.
pub(crate) async fn decode_first(
    caller: &Caller,
    messages: &[StreamRecord<'_>],
    memory: &Claim,
    decode: fn(&Decoding, &Record) -> DecodedMessage,
) -> Result<DecodedValues, Refusal> {
    let mut decoded = DecodedValues::default();
    let mut deadline = Instant::now() + FIRST_VALUE_TIME_MAX;
    while let rest @ [next, ..] = &messages[decoded.values.len()..]
        && let Some(bytes_target) = DECODED_BYTES_TARGET.checked_sub(decoded.memory.iter().map(Claim::size).sum())
    {
        let stream = next.stream;
        let records = rest.iter().take_while(|it| it.stream == stream).map(|it| it.record.clone()).collect();
        let step = DecodeStep { caller, stream, records, memory: memory.another(), bytes_target };
        match timeout_at(deadline, step.run(decode)).await {
            Ok(outputs) => {
                decoded.values.extend(outputs.each);
                decoded.memory.push(outputs.memory);
            }
            Err(_) if decoded.values.is_empty() => return Err(memory.refuse().into()),
            Err(_) => break,
        }
        deadline = deadline.min(Instant::now() + FURTHER_VALUES_TIME_MAX);
    }
    Ok(decoded)
}
