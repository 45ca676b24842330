//! The bytes of records and of calls between servers: a version, and then the value in the format of `postcard`.
//!
//! That format has no field names. So another field or another order of fields needs a new version and feature level.

use std::convert::Infallible;

use bytes::Bytes;
use postcard::ser_flavors::Size;
use postcard::{DeserializerError, UnexpectedEnd};
use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;

/// The first byte. Calls have only the first version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    First = 1,
    Second = 2,
}

/// Why bytes are no record or call.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// A later release has written them.
    #[error("it has an unknown version: upgrade this server")]
    UnknownVersion,
    /// They do not fit their version.
    #[error("it is malformed: {0}")]
    Malformed(DeserializerError<UnexpectedEnd, Infallible>),
}

/// The bytes of a call or its answer.
pub fn encode(value: &impl Serialize) -> Bytes {
    encode_as(Version::First, value)
}

pub(crate) fn encode_as(version: Version, value: &impl Serialize) -> Bytes {
    postcard::serialize_with_flavor(value, vec![version as u8]).expect("all lists have a known length").into()
}

/// The length of what [`encode`] would return, without allocating it.
pub fn encoded_len(value: &impl Serialize) -> usize {
    1 + postcard::serialize_with_flavor(value, Size::default()).expect("all lists have a known length")
}

/// Reads what [`encode`] has written.
///
/// # Errors
/// What is wrong with the bytes.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    match read_version(bytes)? {
        (Version::First, value) => read_value(value),
        (Version::Second, _) => Err(DecodeError::UnknownVersion),
    }
}

pub(crate) fn read_version(bytes: &[u8]) -> Result<(Version, &[u8]), DecodeError> {
    match bytes {
        [1, value @ ..] => Ok((Version::First, value)),
        [2, value @ ..] => Ok((Version::Second, value)),
        _ => Err(DecodeError::UnknownVersion),
    }
}

pub(crate) fn read_value<T: DeserializeOwned>(value: &[u8]) -> Result<T, DecodeError> {
    postcard::from_bytes(value).map_err(DecodeError::Malformed)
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
