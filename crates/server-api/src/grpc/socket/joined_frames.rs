//! Joins small `DATA` frames that have arrived together.
//!
//! The Go client sends each message in a frame of its own. The HTTP/2 library takes a lock, a queue entry and a wake-up
//! for every frame, which costs more than storing the message. Where the frames of a stream end has no meaning in
//! HTTP/2, and flow control counts only their payload.

/// The bytes with which a client begins, before its first frame.
const PREFACE_BYTES: usize = 24;
/// Length (3 bytes), type, flags, stream (4 bytes).
const HEADER_BYTES: usize = 9;
const DATA: u8 = 0;
const HEADERS: u8 = 1;
/// Every HTTP/2 server accepts a payload of this size.
const JOINED_BYTES_MAX: usize = 16 * 1024;

/// Follows the frames of one connection.
#[derive(Debug)]
pub(super) struct FrameJoiner {
    /// How many bytes come before the next header.
    payload_left: usize,
    /// The next header, as far as it has arrived.
    header: [u8; HEADER_BYTES],
    header_bytes: usize,
    /// Counts the `HEADERS` frames. Each begins a call.
    pub(super) begun_calls: usize,
}

/// The start of a frame.
#[derive(Clone, Copy)]
struct Header([u8; HEADER_BYTES]);

impl Header {
    fn payload_bytes(self) -> usize {
        let [high, middle, low, ..] = self.0;
        u32::from_be_bytes([0, high, middle, low]) as usize
    }

    fn begins_call(self) -> bool {
        self.0[3] == HEADERS
    }

    /// The stream of a `DATA` frame that has a payload, has no padding and does not end its stream.
    fn plain_stream(self) -> Option<[u8; 4]> {
        let [_, _, _, kind, flags, stream @ ..] = self.0;
        (kind == DATA && flags == 0 && self.payload_bytes() > 0).then_some(stream)
    }

    /// The header of one frame with both payloads. `None` if they must stay apart.
    fn joined(mut self, next: Self) -> Option<Self> {
        let bytes = self.payload_bytes() + next.payload_bytes();
        let bytes = u16::try_from(bytes).ok().filter(|_| bytes <= JOINED_BYTES_MAX)?;
        (self.plain_stream()? == next.plain_stream()?).then(|| {
            [self.0[1], self.0[2]] = bytes.to_be_bytes();
            self
        })
    }
}

impl FrameJoiner {
    pub(super) fn new() -> Self {
        Self { payload_left: PREFACE_BYTES, header: [0; HEADER_BYTES], header_bytes: 0, begun_calls: 0 }
    }

    /// Joins frames within the next bytes of the connection, and returns how many bytes remain. Only frames that are
    /// complete are joined, so no message waits for a later one.
    pub(super) fn join(&mut self, bytes: &mut [u8]) -> usize {
        let mut read = self.pass_begun_frame(bytes);
        let mut written = read;
        // The last frame that was written, and its position.
        let mut last: Option<(Header, usize)> = None;
        while let Some(header) = bytes.get(read..).and_then(<[u8]>::first_chunk).copied().map(Header) {
            let end = read + HEADER_BYTES + header.payload_bytes();
            if end > bytes.len() {
                break;
            }
            self.begun_calls += usize::from(header.begins_call());
            match last.and_then(|(last, position)| Some((last.joined(header)?, position))) {
                Some((joined, position)) => {
                    bytes[position..position + HEADER_BYTES].copy_from_slice(&joined.0);
                    last = Some((joined, position));
                    read += HEADER_BYTES;
                }
                None => last = Some((header, written)),
            }
            if written < read {
                bytes.copy_within(read..end, written);
            }
            (read, written) = (end, written + end - read);
        }
        let rest = read..bytes.len();
        self.note_unfinished(&bytes[rest.clone()]);
        if written < read {
            bytes.copy_within(rest.clone(), written);
        }
        written + rest.len()
    }

    /// How many of these bytes belong to a frame that began before them.
    fn pass_begun_frame(&mut self, bytes: &[u8]) -> usize {
        let of_header = if self.header_bytes > 0 { self.take_header(bytes) } else { 0 };
        let of_payload = self.payload_left.min(bytes.len() - of_header);
        self.payload_left -= of_payload;
        of_header + of_payload
    }

    /// Notes the beginning of a frame that ends in later bytes.
    fn note_unfinished(&mut self, begun: &[u8]) {
        let of_header = self.take_header(begun);
        self.payload_left -= begun.len() - of_header;
    }

    /// Adds bytes to the next header, and returns how many it took.
    fn take_header(&mut self, bytes: &[u8]) -> usize {
        let count = bytes.len().min(HEADER_BYTES - self.header_bytes);
        self.header[self.header_bytes..self.header_bytes + count].copy_from_slice(&bytes[..count]);
        self.header_bytes += count;
        if self.header_bytes == HEADER_BYTES {
            self.begun_calls += usize::from(Header(self.header).begins_call());
            (self.payload_left, self.header_bytes) = (Header(self.header).payload_bytes(), 0);
        }
        count
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Type, flags, stream and payload.
    type Frame = (u8, u8, u8, Vec<u8>);

    fn encode(frames: &[Frame]) -> Vec<u8> {
        let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        for (kind, flags, stream, payload) in frames {
            bytes.extend(&u32::try_from(payload.len()).unwrap().to_be_bytes()[1..]);
            bytes.extend([*kind, *flags, 0, 0, 0, *stream]);
            bytes.extend(payload);
        }
        bytes
    }

    fn decode(bytes: &[u8]) -> Vec<Frame> {
        let (mut frames, mut rest) = (Vec::new(), &bytes[PREFACE_BYTES..]);
        while let Some((header, after)) = rest.split_first_chunk::<HEADER_BYTES>() {
            let (payload, after) = after.split_at(Header(*header).payload_bytes());
            frames.push((header[3], header[4], header[8], payload.to_vec()));
            rest = after;
        }
        assert!(rest.is_empty());
        frames
    }

    fn joined(mut bytes: Vec<u8>, piece_bytes: usize) -> Vec<u8> {
        let (mut joiner, mut output) = (FrameJoiner::new(), Vec::new());
        for piece in bytes.chunks_mut(piece_bytes) {
            let count = joiner.join(piece);
            assert!(count > 0, "an empty read would mean the end of the connection");
            output.extend(&piece[..count]);
        }
        output
    }

    /// What the frames mean: the payloads of plain `DATA` frames in a row are one.
    fn meaning(frames: Vec<Frame>) -> Vec<Frame> {
        let is_plain = |frame: &Frame| (frame.0, frame.1) == (DATA, 0) && !frame.3.is_empty();
        let runs = frames.chunk_by(|first, next| is_plain(first) && is_plain(next) && first.2 == next.2);
        runs.map(|run| (run[0].0, run[0].1, run[0].2, run.iter().flat_map(|frame| frame.3.clone()).collect())).collect()
    }

    #[test]
    fn small_frames_become_few_frames_of_an_allowed_size() {
        let frames = decode(&joined(encode(&vec![(DATA, 0, 1, vec![7; 300]); 100]), usize::MAX));
        assert_eq!(frames.iter().map(|frame| frame.3.len()).collect::<Vec<_>>(), [54 * 300, 46 * 300]);
    }

    fn frames() -> impl Strategy<Value = Vec<Frame>> {
        let mostly = |usual: u8, other| prop_oneof![5 => Just(usual), 1 => other];
        let payload = prop::collection::vec(any::<u8>(), 0..30);
        prop::collection::vec((mostly(DATA, 0..10_u8), mostly(0, 0..10), mostly(1, 0..4), payload), 0..30)
    }

    proptest! {
        #[test]
        fn frames_mean_the_same_wherever_reads_end(frames in frames(), piece_bytes in 1..400_usize) {
            prop_assert_eq!(meaning(decode(&joined(encode(&frames), piece_bytes))), meaning(frames));
        }

        #[test]
        fn any_bytes_pass(bytes in prop::collection::vec(0..3_u8, 0..300), piece_bytes in 1..100_usize) {
            prop_assert!(joined(bytes.clone(), piece_bytes).len() <= bytes.len());
        }
    }
}
