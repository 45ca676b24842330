//! Any bytes as what a NATS client says: however they are cut, the same operations come out, and none is larger than
//! allowed.

#![no_main]

use libfuzzer_sys::fuzz_target;

use endpoint::operation::{Next, Operation, OperationBounds, next};

/// The reader is private to the endpoint, so its source is compiled in.
#[path = "../../crates/nats/src/endpoint"]
#[allow(dead_code, reason = "only a part of it is fuzzed")]
mod endpoint {
    pub(crate) mod message;
    pub(crate) mod operation;
}

/// What it reads lines with.
#[path = "../../crates/nats/src/words.rs"]
#[allow(dead_code, reason = "only a part of it is fuzzed")]
mod words;

const BOUNDS: OperationBounds = OperationBounds { line_bytes_max: 64, payload_bytes_max: 32 };

/// Everything that is said, arriving in pieces of this size, and whether it ends with an error.
fn read(said: &[u8], piece_bytes: usize) -> (Vec<String>, bool) {
    let (mut operations, mut held) = (Vec::new(), Vec::new());
    for piece in said.chunks(piece_bytes) {
        held.extend_from_slice(piece);
        loop {
            match next(&held, &BOUNDS) {
                Ok(Next::Missing(_)) => break,
                Ok(Next::Operation(operation, length)) => {
                    if let Operation::Publish(message) = operation {
                        let mut written = Vec::new();
                        message.write("1", true, &mut written);
                        assert!(message.bytes() <= BOUNDS.payload_bytes_max);
                        assert!(written.len() <= message.written_bytes_max("1"));
                    }
                    operations.push(format!("{operation:?}"));
                    held.drain(..length);
                }
                Err(_) => return (operations, true),
            }
        }
    }
    (operations, false)
}

fuzz_target!(|data: &[u8]| {
    let Some((cut, said)) = data.split_first() else { return };
    assert_eq!(read(said, usize::from(*cut).max(1)), read(said, said.len().max(1)));
});
