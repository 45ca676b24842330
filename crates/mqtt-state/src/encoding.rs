//! The bytes of records and of calls between servers: a version, and then the value in the format of `postcard`.
//!
//! That format has no field names. So another field or another order of fields needs a new version and feature level.

use bytes::Bytes;
use postcard::ser_flavors::Size;
use serde::Serialize;
use serde::de::DeserializeOwned;

const VERSION: u8 = 1;

/// The bytes of a record or a call.
pub fn encode(value: &impl Serialize) -> Bytes {
    postcard::to_extend(value, vec![VERSION]).expect("all lists have a known length, and a vector grows").into()
}

/// The length of what [`encode`] would return, without allocating it.
pub fn encoded_len(value: &impl Serialize) -> usize {
    postcard::serialize_with_flavor(&(VERSION, value), Size::default()).expect("all lists have a known length")
}

/// Reads what [`encode`] has written.
///
/// # Errors
/// What is wrong with the bytes.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    match bytes {
        [VERSION, value @ ..] => postcard::from_bytes(value).map_err(|error| format!("it is malformed: {error}")),
        _ => Err("it has an unknown version: upgrade this server".to_owned()),
    }
}

/// Lets serde copy a payload in one piece.
pub(crate) mod payload {
    use bytes::Bytes;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(bytes)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
        <&[u8]>::deserialize(deserializer).map(Bytes::copy_from_slice)
    }
}

/// Lets serde write an owner as its text.
pub(crate) mod owner {
    use liftbridge_auth::Owner;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(crate) fn serialize<S: Serializer>(owner: &Option<Owner>, serializer: S) -> Result<S::Ok, S::Error> {
        owner.as_ref().map(Owner::as_str).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Owner>, D::Error> {
        Ok(Option::<&str>::deserialize(deserializer)?.and_then(Owner::parse))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counted_length_is_that_of_the_encoding() {
        for length in [0, 127, 128, 70_000] {
            let text = "x".repeat(length);
            assert_eq!(encoded_len(&text), encode(&text).len());
        }
    }
}
