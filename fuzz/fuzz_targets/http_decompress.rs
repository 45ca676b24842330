//! Any bytes as a compressed body: the result does not depend on the pieces, and each piece that comes out is bounded.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use liftbridge_ingest_formats::ContentEncoding::{self, Deflate, Gzip, Identity, Snappy, Zstd};
use liftbridge_ingest_formats::Decompressor;

const PIECE_BYTES_MAX: usize = 64 * 1024;
/// A short input can expand to gigabytes. The target stops after this many bytes.
const OUTPUT_BYTES_MAX: usize = 1024 * 1024;

/// Each compression, with the start that its decoder needs before it reads anything else.
const STARTS: [(ContentEncoding, &[u8]); 9] = [
    (Identity, b""),
    (Gzip, b""),
    (Gzip, b"\x1f\x8b\x08"),
    (Zstd, b""),
    (Zstd, b"\x28\xb5\x2f\xfd"),
    (Deflate, b""),
    (Deflate, b"\x78\x9c"),
    (Snappy, b""),
    (Snappy, b"\xff\x06\0\0sNaPpY"),
];

#[derive(Debug, PartialEq, Eq)]
enum End {
    Complete,
    Refused,
    TooLong,
}

fn decompress(encoding: ContentEncoding, body: &[u8], piece_bytes: usize) -> (Vec<u8>, End) {
    let (mut decompressor, mut output) = (Decompressor::new(encoding), Vec::new());
    for piece in body.chunks(piece_bytes).map(Some).chain([None]) {
        match piece {
            Some(piece) => decompressor.push(Bytes::copy_from_slice(piece)),
            None => decompressor.finish(),
        }
        while let Some(piece) = decompressor.next_piece().transpose() {
            let Ok(piece) = piece else { return (output, End::Refused) };
            assert!((1..=PIECE_BYTES_MAX).contains(&piece.len()));
            output.extend_from_slice(&piece);
            if output.len() > OUTPUT_BYTES_MAX {
                return (output, End::TooLong);
            }
        }
    }
    (output, End::Complete)
}

fuzz_target!(|data: &[u8]| {
    let [cut, choice, rest @ ..] = data else { return };
    let (encoding, start) = STARTS[usize::from(*choice) % STARTS.len()];
    let body = [start, rest].concat();
    let whole = decompress(encoding, &body, usize::MAX);
    let in_pieces = decompress(encoding, &body, usize::from(*cut).max(1));
    if whole.1 == End::Complete || in_pieces.1 == End::Complete {
        assert_eq!(in_pieces, whole);
    } else {
        // A decoder drops the output of the call that finds the damage, so one output can be shorter.
        assert!(whole.0.starts_with(&in_pieces.0) || in_pieces.0.starts_with(&whole.0));
    }
});
