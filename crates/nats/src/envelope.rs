//! The envelope format of Liftbridge messages on NATS.
//!
//! ```text
//! byte     0        4         5               6       7      8                        header length
//!          +--------+---------+---------------+-------+------+------------------------+---------
//!          | magic  | version | header length | flags | type | CRC-32C, if flag 0 set | payload
//!          | B90E43B4    0    |   8 or 12     |       |      | big-endian             |
//!          +--------+---------+---------------+-------+------+------------------------+---------
//! ```
//!
//! Envelopes written here have no checksum. If a received envelope has one, it is verified.

use bytes::{BufMut as _, Bytes, BytesMut};
use thiserror::Error;

const MAGIC: [u8; 4] = [0xb9, 0x0e, 0x43, 0xb4];
const VERSION: u8 = 0;
/// The length of the shortest header.
const HEADER_BYTES: usize = 8;
/// The header up to the type: the shortest form, without flags.
const HEADER: [u8; HEADER_BYTES - 1] = [0xb9, 0x0e, 0x43, 0xb4, VERSION, 8, 0];
/// The length of a header with a checksum.
const HEADER_BYTES_WITH_CRC: usize = 12;
/// The flag for a header with a checksum.
const FLAG_CRC: u8 = 1;

/// The kind of an envelope's content. The numbers are part of the format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum EnvelopeKind {
    /// A message for streams: the API's `Message`.
    Publish = 0,
    /// An acknowledgement: the API's `Ack`.
    Ack = 1,
}

/// The bytes are not an envelope of the expected kind. The texts are those of the Go server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum EnvelopeError {
    /// The data is shorter than any header.
    #[error("data missing envelope header")]
    Short,
    /// The data does not begin with the magic number.
    #[error("unexpected envelope magic number")]
    Magic,
    /// The version is unknown.
    #[error("unknown envelope protocol: {version}")]
    Version {
        /// The version in the header.
        version: u8,
    },
    /// According to its length, the header ends beyond the data or is too short.
    #[error("envelope header length {header_bytes} does not fit {bytes} bytes of data")]
    HeaderLength {
        /// The length in the header.
        header_bytes: usize,
        /// The length of the data.
        bytes: usize,
    },
    /// The envelope has content of another kind.
    #[error("MsgType mismatch: expected {expected}, got {found}")]
    Kind {
        /// The number of the expected kind.
        expected: u8,
        /// The number in the header.
        found: u8,
    },
    /// A flag announces a checksum, but the header has no room for one.
    #[error("incorrect envelope header size")]
    CrcMissing,
    /// The payload was changed on the way.
    #[error("crc mismatch: expected {expected}, got {found}")]
    Crc {
        /// The checksum in the header.
        expected: u32,
        /// The checksum of the payload.
        found: u32,
    },
}

/// Puts a protobuf message into an envelope.
pub fn encode(kind: EnvelopeKind, content: &impl prost::Message) -> Bytes {
    let mut bytes = BytesMut::with_capacity(HEADER_BYTES + content.encoded_len());
    bytes.put_slice(&HEADER);
    bytes.put_u8(kind as u8);
    content.encode(&mut bytes).expect("a buffer that grows has room");
    bytes.freeze()
}

/// Whether data begins like an envelope. This check is fast, because most messages are not envelopes.
pub fn is_enveloped(data: &[u8]) -> bool {
    data.starts_with(&MAGIC)
}

/// Returns the payload of an envelope of this kind.
///
/// # Errors
/// See [`EnvelopeError`]. The variants are in the order in which the header is checked.
pub fn open(kind: EnvelopeKind, data: &Bytes) -> Result<Bytes, EnvelopeError> {
    let Some((header, behind)) = data.split_first_chunk::<HEADER_BYTES>() else { return Err(EnvelopeError::Short) };
    let [m0, m1, m2, m3, version, header_bytes, flags, found] = *header;
    if [m0, m1, m2, m3] != MAGIC {
        return Err(EnvelopeError::Magic);
    }
    if version != VERSION {
        return Err(EnvelopeError::Version { version });
    }
    let header_bytes = usize::from(header_bytes);
    if !(HEADER_BYTES..=data.len()).contains(&header_bytes) {
        return Err(EnvelopeError::HeaderLength { header_bytes, bytes: data.len() });
    }
    if found != kind as u8 {
        return Err(EnvelopeError::Kind { expected: kind as u8, found });
    }
    let payload = data.slice(header_bytes..);
    if flags & FLAG_CRC != 0 {
        let crc = behind.first_chunk().filter(|_| header_bytes == HEADER_BYTES_WITH_CRC);
        let expected = u32::from_be_bytes(*crc.ok_or(EnvelopeError::CrcMissing)?);
        let found = crc_fast::crc32_iscsi(&payload);
        if expected != found {
            return Err(EnvelopeError::Crc { expected, found });
        }
    }
    Ok(payload)
}

#[cfg(test)]
mod tests {
    use liftbridge_proto::api;
    use proptest::prelude::*;
    use prost::Message as _;

    use super::*;

    /// Key `k`, value `v`, ack inbox `i`, as protobuf.
    const CONTENT: &[u8] = b"\x12\x01k\x1a\x01v\x52\x01i";

    fn message() -> api::Message {
        api::Message { key: "k".into(), value: "v".into(), ack_inbox: "i".into(), ..api::Message::default() }
    }

    fn with_header(header: &[u8]) -> Bytes {
        [header, CONTENT].concat().into()
    }

    #[test]
    fn an_envelope_is_written_as_the_go_server_writes_it() {
        assert_eq!(encode(EnvelopeKind::Publish, &message()), with_header(b"\xb9\x0e\x43\xb4\x00\x08\x00\x00"));
        let ack = encode(EnvelopeKind::Ack, &api::Ack { offset: 7, ..api::Ack::default() });
        assert_eq!(&ack[..], b"\xb9\x0e\x43\xb4\x00\x08\x00\x01\x20\x07");
    }

    #[test]
    fn a_checksum_that_comes_along_is_verified() {
        let crc = crc_fast::crc32_iscsi(CONTENT).to_be_bytes();
        let header = [b"\xb9\x0e\x43\xb4\x00\x0c\x01\x00", &crc[..]].concat();
        assert_eq!(open(EnvelopeKind::Publish, &with_header(&header)).unwrap(), CONTENT);
        let mut spoilt = with_header(&header).to_vec();
        *spoilt.last_mut().unwrap() ^= 1;
        let spoilt = open(EnvelopeKind::Publish, &spoilt.into()).unwrap_err();
        assert!(spoilt.to_string().starts_with("crc mismatch: expected "), "{spoilt}");
    }

    #[track_caller]
    fn check_refused(header: &[u8], expected: &str) {
        let refused = open(EnvelopeKind::Publish, &with_header(header)).unwrap_err();
        assert_eq!(refused.to_string(), expected);
    }

    /// Each of these headers also has all the mistakes of those below it.
    #[test]
    fn the_first_mistake_of_a_header_is_told() {
        let short = open(EnvelopeKind::Publish, &Bytes::from_static(b"\xb9\x0e\x43\xb4\x00\x08\x00")).unwrap_err();
        assert_eq!(short.to_string(), "data missing envelope header");
        check_refused(b"\xb9\x0e\x43\xb5\x01\xff\x01\x01", "unexpected envelope magic number");
        check_refused(b"\xb9\x0e\x43\xb4\x01\xff\x01\x01", "unknown envelope protocol: 1");
        check_refused(b"\xb9\x0e\x43\xb4\x00\xff\x01\x01", "envelope header length 255 does not fit 17 bytes of data");
        check_refused(b"\xb9\x0e\x43\xb4\x00\x07\x01\x01", "envelope header length 7 does not fit 17 bytes of data");
        check_refused(b"\xb9\x0e\x43\xb4\x00\x08\x01\x01", "MsgType mismatch: expected 0, got 1");
        check_refused(b"\xb9\x0e\x43\xb4\x00\x08\x01\x00", "incorrect envelope header size");
        check_refused(b"\xb9\x0e\x43\xb4\x00\x0d\x01\x00", "incorrect envelope header size");
    }

    proptest! {
        #[test]
        fn a_message_comes_out_of_its_envelope_as_it_went_in(value in proptest::collection::vec(any::<u8>(), 0..100)) {
            let message = api::Message { value: value.into(), ..message() };
            let opened = open(EnvelopeKind::Publish, &encode(EnvelopeKind::Publish, &message)).unwrap();
            prop_assert_eq!(api::Message::decode(opened).unwrap(), message);
        }

        #[test]
        fn any_bytes_are_an_envelope_or_an_error(mut data in proptest::collection::vec(any::<u8>(), 0..40), magic: bool) {
            if magic && data.len() > 8 {
                data[..5].copy_from_slice(b"\xb9\x0e\x43\xb4\x00");
            }
            let data = Bytes::from(data);
            if let Ok(payload) = open(EnvelopeKind::Publish, &data) {
                prop_assert!(is_enveloped(&data) && data.ends_with(&payload));
            }
        }
    }
}
