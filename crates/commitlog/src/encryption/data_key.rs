//! Encrypts batches.
//!
//! ```text
//! header      72   as before, but for its flags, its length and its checksums
//! nonce       12
//! records          encrypted, compressed before where they were
//! tag         16   also covers every field of the header but the checksums and the length
//! ```

use std::fmt;

use bytes::Bytes;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use zeroize::Zeroizing;

use super::{DATA_KEY_BYTES, KeyError, NONCE_BYTES, TAG_BYTES, random};
use crate::batch::{Batch, BatchError, BatchHeader, BatchRole, HEADER_BYTES};

/// How many bytes encryption adds to a batch.
pub(crate) const ENCRYPTION_BYTES: usize = NONCE_BYTES + TAG_BYTES;

/// Position of the records in an encrypted batch.
const RECORDS_AT: usize = HEADER_BYTES + NONCE_BYTES;

/// The data key of one segment.
pub(crate) struct DataKey {
    key: LessSafeKey,
    /// The bytes of the key, needed to write its file again.
    bytes: Zeroizing<[u8; DATA_KEY_BYTES]>,
}

impl fmt::Debug for DataKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DataKey(***)")
    }
}

impl DataKey {
    pub(super) fn new(bytes: &[u8; DATA_KEY_BYTES]) -> Self {
        let key = UnboundKey::new(&AES_256_GCM, bytes).expect("a data key has the size that AES-256 asks for");
        Self { key: LessSafeKey::new(key), bytes: Zeroizing::new(*bytes) }
    }

    pub(super) fn bytes(&self) -> &[u8; DATA_KEY_BYTES] {
        &self.bytes
    }

    /// Encrypts the batch and appends it to `target`.
    pub(crate) fn seal(&self, header: &BatchHeader, batch: &[u8], target: &mut Vec<u8>) -> Result<(), KeyError> {
        let records = batch.get(HEADER_BYTES..).unwrap_or_default();
        let begin = target.len();
        let bytes = u32::try_from(batch.len() + ENCRYPTION_BYTES).unwrap_or(u32::MAX);
        let header = BatchHeader { is_encrypted: true, bytes, ..*header };
        let nonce: [u8; NONCE_BYTES] = random()?;
        target.reserve(batch.len() + ENCRYPTION_BYTES);
        target.extend_from_slice(&[0; HEADER_BYTES]);
        target.extend_from_slice(&nonce);
        target.extend_from_slice(records);
        let covered = header.authenticated(BatchRole::of(batch));
        let sealed = target.get_mut(begin + RECORDS_AT..).unwrap_or_default();
        let nonce = Nonce::assume_unique_for_key(nonce);
        let tag = self.key.seal_in_place_separate_tag(nonce, Aad::from(covered), sealed);
        target.extend_from_slice(tag.map_err(|_| KeyError::Damaged)?.as_ref());
        header.encode_into(target.get_mut(begin..).unwrap_or_default(), BatchRole::of(batch));
        Ok(())
    }

    /// Encrypts consecutive batches one by one.
    pub(crate) fn seal_each(&self, batches: &Bytes) -> Result<Vec<u8>, KeyError> {
        let mut sealed = Vec::with_capacity(batches.len() + ENCRYPTION_BYTES);
        let mut rest = batches.clone();
        while let Ok(batch) = Batch::verify(&rest) {
            self.seal(batch.header(), batch.bytes(), &mut sealed)?;
            rest = rest.slice(batch.bytes().len()..);
        }
        Ok(sealed)
    }

    /// The decrypted batch.
    pub(crate) fn open(&self, batch: &Batch) -> Result<Batch, BatchError> {
        let header = batch.header();
        let covered = header.authenticated(batch.role());
        let nonce = batch.bytes().get(HEADER_BYTES..).and_then(|rest| rest.first_chunk::<NONCE_BYTES>());
        let sealed = batch.bytes().get(RECORDS_AT..).filter(|sealed| sealed.len() >= TAG_BYTES);
        let (Some(nonce), Some(sealed)) = (nonce, sealed) else { return Err(BatchError::Forged) };
        let mut opened = Vec::with_capacity(HEADER_BYTES + sealed.len());
        opened.extend_from_slice(&[0; HEADER_BYTES]);
        opened.extend_from_slice(sealed);
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let records = opened.get_mut(HEADER_BYTES..).unwrap_or_default();
        self.key.open_in_place(nonce, Aad::from(covered), records).map_err(|_| BatchError::Forged)?;
        opened.truncate(opened.len() - TAG_BYTES);
        let bytes = u32::try_from(opened.len()).map_err(|_| BatchError::Forged)?;
        let header = BatchHeader { is_encrypted: false, bytes, ..*header };
        header.encode_into(&mut opened, batch.role());
        Ok(Batch::from_sealed(header, Bytes::from(opened)))
    }

    /// Encrypts bytes that are not a batch.
    pub(super) fn seal_bytes(&self, place: &[u8], body: &[u8]) -> Result<Vec<u8>, KeyError> {
        let nonce: [u8; NONCE_BYTES] = random()?;
        let mut sealed = Vec::with_capacity(body.len() + ENCRYPTION_BYTES);
        sealed.extend_from_slice(&nonce);
        sealed.extend_from_slice(body);
        let records = sealed.get_mut(NONCE_BYTES..).unwrap_or_default();
        let tag = self.key.seal_in_place_separate_tag(Nonce::assume_unique_for_key(nonce), Aad::from(place), records);
        sealed.extend_from_slice(tag.map_err(|_| KeyError::Damaged)?.as_ref());
        Ok(sealed)
    }

    /// Decrypts the result of [`DataKey::seal_bytes`].
    pub(super) fn open_bytes(&self, place: &[u8], sealed: &[u8]) -> Result<Vec<u8>, KeyError> {
        let (nonce, sealed) = sealed.split_first_chunk::<NONCE_BYTES>().ok_or(KeyError::Damaged)?;
        let mut opened = sealed.to_vec();
        let opening = self.key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(place), &mut opened);
        let bytes = opening.map_err(|_| KeyError::Damaged)?.len();
        opened.truncate(bytes);
        Ok(opened)
    }
}
