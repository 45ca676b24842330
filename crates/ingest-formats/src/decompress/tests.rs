use std::io::Write;

use flate2::Compression;
use flate2::read::{DeflateEncoder, GzEncoder, ZlibEncoder};

use super::*;

fn decompress(encoding: ContentEncoding, body: &[u8], piece_bytes: usize) -> Result<Vec<u8>, DecompressError> {
    let (mut decompressor, mut whole) = (Decompressor::new(encoding), Vec::new());
    for piece in body.chunks(piece_bytes).map(Some).chain([None]) {
        match piece {
            Some(piece) => decompressor.push(Bytes::copy_from_slice(piece)),
            None => decompressor.finish(),
        }
        while let Some(piece) = decompressor.next_piece()? {
            assert!(piece.len() <= PIECE_BYTES_MAX);
            whole.extend_from_slice(&piece);
        }
    }
    Ok(whole)
}

/// The text in each compression. Where the format allows it, the body has two members.
fn bodies(text: &[u8]) -> Vec<(ContentEncoding, Vec<u8>)> {
    let all = |mut encoder: Box<dyn Read + '_>| {
        let mut body = Vec::new();
        encoder.read_to_end(&mut body).unwrap();
        body
    };
    let (halves, level) = (text.split_at(text.len() / 2), Compression::fast());
    let gzip = [halves.0, halves.1].map(|half| all(Box::new(GzEncoder::new(half, level)))).concat();
    let mut frames = snap::write::FrameEncoder::new(Vec::new());
    frames.write_all(text).unwrap();
    vec![
        (ContentEncoding::Gzip, gzip),
        (ContentEncoding::Zstd, [halves.0, halves.1].map(|half| zstd::encode_all(half, 1).unwrap()).concat()),
        (ContentEncoding::Deflate, all(Box::new(ZlibEncoder::new(text, level)))),
        (ContentEncoding::Deflate, all(Box::new(DeflateEncoder::new(text, level)))),
        (ContentEncoding::Snappy, snap::raw::Encoder::new().compress_vec(text).unwrap()),
        (ContentEncoding::Snappy, frames.into_inner().unwrap()),
    ]
}

#[test]
fn every_member_is_read_in_bounded_pieces() {
    let text = "a row that repeats\n".repeat(20_000).into_bytes();
    for (encoding, body) in bodies(&text).into_iter().chain([(ContentEncoding::Identity, text.clone())]) {
        for piece_bytes in [3, 1000, usize::MAX] {
            assert!(
                decompress(encoding, &body, piece_bytes).unwrap() == text,
                "{encoding:?} in pieces of {piece_bytes}"
            );
        }
    }
}

#[test]
fn a_body_that_is_cut_off_or_goes_on_is_refused() {
    for (number, (encoding, body)) in bodies(b"some text, some text").into_iter().enumerate() {
        for wrong in [&body[..body.len() - 1], &[&body[..], b"more"].concat()] {
            for piece_bytes in [1, usize::MAX] {
                let found = decompress(encoding, wrong, piece_bytes);
                assert!(matches!(found, Err(DecompressError::Invalid(_))), "{number}, {encoding:?}: {found:?}");
            }
        }
    }
}

#[test]
fn a_header_cannot_ask_for_much_memory() {
    let large_window = b"\x28\xb5\x2f\xfd\x00\x88\x01\x00\x00";
    assert!(decompress(ContentEncoding::Zstd, large_window, 1).unwrap_err().to_string().contains("too much memory"));
    assert!(
        decompress(ContentEncoding::Snappy, b"\xff\xff\xff\x07", 1).unwrap_err().to_string().contains("impossible")
    );
    let large = snap::raw::Encoder::new().compress_vec(&vec![0; WHOLE_BODY_BYTES_MAX + 1]).unwrap();
    assert_eq!(decompress(ContentEncoding::Snappy, &large, usize::MAX), Err(DecompressError::TooLarge));
}
