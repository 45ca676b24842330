//! Counts the fields of a protobuf request while it arrives. A field can take two bytes there, and a hundred times as
//! much once it is decoded. So its memory has to be there before the decoder begins.

use http::Request;

use super::flatbuffers;
use super::request_messages::PREFIX_BYTES;

/// About the most memory of one decoded field, besides its bytes.
pub(super) const FIELD_BYTES: usize = 192;
/// The fewest bytes of a field.
const LEAST_BYTES: usize = 2;

/// The number of the field whose elements have lists of their own, in the request of this call.
fn field_with_lists(path: &str) -> Option<u64> {
    match path.strip_prefix("/liftbridge.v1.")? {
        "Producers/PublishBatch" => Some(6),
        "Access/AddPolicy" | "Access/RevokePolicy" | "Access/ExplainAccess" | "Access/ExplainQuota" => Some(1),
        _ => None,
    }
}

/// The place in the body of one call. It accepts any bytes: the decoder refuses those that are no message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fields {
    /// How each message begins. The library decodes all messages of a call, even if the call takes only one.
    start: ScanState,
    place: ScanState,
    /// How many bytes of the present message's prefix have arrived.
    prefix_bytes: usize,
    left_in_message: u32,
}

/// The place in one message.
#[derive(Clone, Copy, Debug, Default)]
struct ScanState {
    /// The field whose own fields count, too.
    list: Option<u64>,
    /// How many bytes are left of the present element of that field.
    left_in_element: u64,
    /// How many bytes to pass over before the next number.
    to_skip: u64,
    next: Next,
    /// The part of the next number that has arrived, and its length in bits.
    number: u64,
    bits: u32,
}

/// What the next number is.
#[derive(Clone, Copy, Debug, Default)]
enum Next {
    #[default]
    Tag,
    Value,
    Length,
    ElementLength,
    /// The request has a group, which no client sends. From there on it counts for as many fields as it can have.
    Unknown,
}

impl Fields {
    /// The start of this request. The decoder of FlatBuffers has its own limit, so nothing counts in such a request.
    pub(super) fn of<B>(request: &Request<B>) -> Self {
        let to_skip = if flatbuffers::is_asked_for(request.headers()) { u64::MAX } else { 0 };
        let start = ScanState { list: field_with_lists(request.uri().path()), to_skip, ..ScanState::default() };
        Self { start, place: start, prefix_bytes: 0, left_in_message: 0 }
    }

    /// How many fields begin in the next bytes of the body.
    pub(super) fn count(&mut self, mut data: &[u8]) -> usize {
        let mut count = 0;
        while let Some((byte, rest)) = data.split_first() {
            if self.prefix_bytes < PREFIX_BYTES {
                // The four bytes of the length push the flag out.
                self.left_in_message = self.left_in_message << 8 | u32::from(*byte);
                self.prefix_bytes += 1;
                data = rest;
                continue;
            }
            let taken = u32::try_from(data.len()).unwrap_or(u32::MAX).min(self.left_in_message);
            count += self.place.count(data.split_off(..taken as usize).unwrap_or_default());
            self.left_in_message -= taken;
            if self.left_in_message == 0 {
                (self.place, self.prefix_bytes) = (self.start, 0);
            }
        }
        count
    }
}

impl ScanState {
    fn count(&mut self, mut data: &[u8]) -> usize {
        let mut count = 0;
        while !matches!(self.next, Next::Unknown) {
            let skipped = usize::try_from(self.to_skip).unwrap_or(usize::MAX).min(data.len());
            self.to_skip -= skipped as u64;
            self.left_in_element = self.left_in_element.saturating_sub(skipped as u64);
            let Some((byte, rest)) = data.get(skipped..).and_then(<[u8]>::split_first) else { return count };
            data = rest;
            self.left_in_element = self.left_in_element.saturating_sub(1);
            self.number |= u64::from(byte & 0x7f).unbounded_shl(self.bits);
            self.bits = self.bits.saturating_add(7);
            if *byte < 0x80 {
                count += usize::from(matches!(self.next, Next::Tag));
                self.on_number();
            }
        }
        count + data.len().div_ceil(LEAST_BYTES)
    }

    fn on_number(&mut self) {
        let number = std::mem::take(&mut self.number);
        self.bits = 0;
        match (std::mem::take(&mut self.next), number & 7) {
            (Next::Tag, 0) => self.next = Next::Value,
            (Next::Tag, 1) => self.to_skip = 8,
            (Next::Tag, 2) if self.left_in_element == 0 && self.list == Some(number >> 3) => {
                self.next = Next::ElementLength;
            }
            (Next::Tag, 2) => self.next = Next::Length,
            (Next::Tag, 5) => self.to_skip = 4,
            (Next::Length, _) => self.to_skip = number,
            (Next::ElementLength, _) => self.left_in_element = number,
            (Next::Tag | Next::Unknown, _) => self.next = Next::Unknown,
            (Next::Value, _) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_proto::v1::{BatchedMessage, Policy, PublishBatchRequest};
    use prost::Message as _;

    use super::*;

    const BATCH_PATH: &str = "/liftbridge.v1.Producers/PublishBatch";

    fn framed(message: &[u8]) -> Vec<u8> {
        [&[0][..], &u32::try_from(message.len()).unwrap().to_be_bytes(), message].concat()
    }

    #[test]
    fn neither_a_group_nor_an_inner_list_hides_fields() {
        let group = b"\x7b\x32\x06\x0a\xff\xff\xff\xff\x0f\x7c";
        for (path, start) in [(BATCH_PATH, &group[..]), ("/liftbridge.v1.Access/AddPolicy", b"\x0a\x64")] {
            let body = framed(&[start, &b"\x32\0".repeat(50)].concat());
            assert!(Fields::of(&Request::post(path).body(()).unwrap()).count(&body) >= 50, "{path}");
        }
    }

    #[test]
    fn the_count_does_not_depend_on_earlier_messages_or_on_where_frames_are_cut() {
        let headers = [("a", "1"), ("b", "2")].map(|(name, value)| (name.to_owned(), value.into())).into();
        let message = BatchedMessage { value: b"\x32\0".repeat(100).into(), headers, ..Default::default() };
        let batch = PublishBatchRequest {
            stream: "s".into(),
            partition: 300,
            messages: vec![message; 3],
            ..Default::default()
        };
        let body = [framed(b""), framed(b"\x0a\xff\xff\x3a"), framed(&batch.encode_to_vec())].concat();
        for (path, expected) in [(BATCH_PATH, 1 + 2 + 3 * 4), ("/other", 1 + 2 + 3)] {
            for size in 1..body.len() {
                let mut fields = Fields::of(&Request::post(path).body(()).unwrap());
                assert_eq!(body.chunks(size).map(|frame| fields.count(frame)).sum::<usize>(), expected, "{size}");
            }
        }
    }

    #[test]
    fn the_largest_elements_of_requests_are_covered() {
        assert!(size_of::<BatchedMessage>().max(size_of::<Policy>()) <= FIELD_BYTES);
    }
}
