//! Any bytes as a FlatBuffers message. What is accepted is not much larger than the bytes, and reads the same after it
//! was written again.

#![no_main]

use std::fmt::Debug;

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use liftbridge_proto::flatbuffers::{Decode, Encode, decode, encode};
use liftbridge_proto::{api, v1};

/// What the numbers and lengths of one message can take as protobuf, beyond the budget of the reader.
const NUMBERS_BYTES_MAX: usize = 256;

fuzz_target!(|data: &[u8]| {
    let bytes = Bytes::copy_from_slice(data);
    check::<api::PublishRequest>(&bytes);
    check::<api::SubscribeRequest>(&bytes);
    check::<v1::AppendRequest>(&bytes);
    check::<api::PublishResponse>(&bytes);
    check::<api::Message>(&bytes);
    check::<v1::AppendResponse>(&bytes);
    check::<v1::ReadResponse>(&bytes);
});

fn check<T: Decode + Encode + prost::Message + PartialEq + Debug>(bytes: &Bytes) {
    let Ok(message) = decode::<T>(bytes) else { return };
    assert!(message.encoded_len() <= 2 * bytes.len() + NUMBERS_BYTES_MAX);
    let mut again = Vec::new();
    encode(&message, &mut again);
    assert_eq!(decode(&again.into()), Ok(message));
}
