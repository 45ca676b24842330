//! Any bytes as the frames of an HTTP/2 client. However they are cut into reads, joining changes nothing but the
//! borders between plain `DATA` frames of one stream.

#![no_main]

use libfuzzer_sys::fuzz_target;

/// The joiner is private to the server, so its source is compiled in.
#[path = "../../crates/server-api/src/grpc/socket"]
mod socket {
    mod joined_frames;

    pub(crate) fn join(bytes: &mut [u8], piece_bytes: usize) -> Vec<u8> {
        let (mut joiner, mut output) = (joined_frames::FrameJoiner::new(), Vec::new());
        for piece in bytes.chunks_mut(piece_bytes) {
            let count = joiner.join(piece);
            assert!(count > 0, "an empty read would mean the end of the connection");
            output.extend_from_slice(&piece[..count]);
        }
        output
    }
}

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

#[derive(Debug, PartialEq, Eq)]
struct Frame {
    /// Type, flags and stream.
    head: [u8; 6],
    payload: Vec<u8>,
}

fuzz_target!(|data: &[u8]| {
    let [cut, frames @ ..] = data else { return };
    let piece_bytes = if *cut == 0 { usize::MAX } else { usize::from(*cut) };
    let joined = socket::join(&mut [PREFACE, frames].concat(), piece_bytes);
    assert_eq!(meaning(joined.strip_prefix(PREFACE).expect("the preface stays")), meaning(frames));
});

/// The complete frames with all plain `DATA` frames joined, and the bytes after them.
fn meaning(mut bytes: &[u8]) -> (Vec<Frame>, &[u8]) {
    let mut frames = Vec::<Frame>::new();
    while let Some((&[high, middle, low, head @ ..], rest)) = bytes.split_first_chunk::<9>()
        && let Some((payload, rest)) = rest.split_at_checked(u32::from_be_bytes([0, high, middle, low]) as usize)
    {
        let is_plain = head.starts_with(&[0, 0]) && !payload.is_empty();
        match frames.last_mut().filter(|last| is_plain && last.head == head && !last.payload.is_empty()) {
            Some(last) => last.payload.extend_from_slice(payload),
            None => frames.push(Frame { head, payload: payload.to_vec() }),
        }
        bytes = rest;
    }
    (frames, bytes)
}
