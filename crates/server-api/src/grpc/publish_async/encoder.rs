//! Writes the answers of this call for the gRPC transport.

use tonic::Status;
use tonic::codec::{BufferSettings, EncodeBuf, Encoder};

use super::answer::Answer;

/// How much memory the transport allocates at a time for outgoing bytes.
const BUFFER_BYTES: usize = 16 * 1024;
/// How many bytes the transport gathers before it sends them.
const GATHERED_BYTES_MAX: usize = 32 * 1024;

#[derive(Debug)]
pub(crate) struct AnswerEncoder;

impl Encoder for AnswerEncoder {
    type Item = Answer;
    type Error = Status;

    fn encode(&mut self, answer: Answer, into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        answer.encode(into);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, GATHERED_BYTES_MAX)
    }
}
