//! `<base offset>.key`: the file with the wrapped data key of a segment.
//!
//! The file is created durably before the first record of the segment is written, and it stays until the log file of
//! the segment is gone. A key file without a log file is ignored. The file is the only small one that cannot be
//! derived from others. So it holds the key twice, in two blocks of the medium. A damaged copy is restored from the
//! other one. While the log is open, both can be restored from the key in memory. Wrapping the key with another
//! master key replaces this file and changes no data.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_types::Offset;
use zeroize::Zeroizing;

use super::data_key::DataKey;
use super::wrapped_key::WrappedKey;
use super::{DATA_KEY_BYTES, KeyError, LogKeys, random};
use crate::error::{KeyFileError, LogError};
use crate::file_names;
use crate::small_file;
use crate::storage::Storage;

/// Position of the second copy.
const COPY_AT: usize = 4096;
/// An upper limit for the size of a key file.
const FILE_BYTES_MAX: u64 = 2 * COPY_AT as u64;

/// Creates the key of the segment at `base`. Durable after the next `sync_directory`.
pub(crate) fn create(storage: &dyn Storage, keys: &LogKeys, base: Offset) -> Result<Arc<DataKey>, KeyFileError> {
    let bytes: Zeroizing<[u8; DATA_KEY_BYTES]> = Zeroizing::new(random().map_err(failed(base))?);
    let wrapped = keys.ring.wrap(&place(keys, base), &bytes).map_err(failed(base))?;
    write(storage, base, &wrapped)?;
    Ok(Arc::new(DataKey::new(&bytes)))
}

/// The content of a key file.
#[derive(Debug)]
pub(crate) struct StoredKey {
    pub(crate) wrapped: WrappedKey,
    /// Whether both copies are intact.
    pub(crate) is_whole: bool,
}

impl StoredKey {
    /// Reads the key file of the segment at `base`. `None` if neither copy is readable.
    pub(crate) fn read(storage: &dyn Storage, base: Offset) -> Result<Option<Self>, LogError> {
        let content = small_file::read(storage, &file_names::key(base), FILE_BYTES_MAX)?;
        Ok(Self::decode(&content.unwrap_or_default()))
    }

    fn decode(content: &[u8]) -> Option<Self> {
        let copy = |at: usize| WrappedKey::decode(content.get(at..)?).ok().map(|(key, _)| key);
        let (first, second) = (copy(0), copy(COPY_AT));
        let is_whole = first.is_some() && first == second;
        first.or(second).map(|wrapped| Self { wrapped, is_whole })
    }

    /// Writes both copies again.
    pub(crate) fn mend(&self, storage: &dyn Storage, base: Offset) -> Result<(), LogError> {
        write(storage, base, &self.wrapped)
    }
}

/// Unwraps the key of the segment at `base`.
pub(crate) fn open(keys: &LogKeys, base: Offset, wrapped: &WrappedKey) -> Result<Arc<DataKey>, KeyFileError> {
    let bytes = keys.ring.unwrap(&place(keys, base), wrapped).map_err(failed(base))?;
    Ok(Arc::new(DataKey::new(&bytes)))
}

/// Whether both copies of the key of the segment at `base` are intact on the medium.
///
/// # Errors
/// When the file cannot be read.
pub(crate) fn is_whole(storage: &dyn Storage, base: Offset) -> Result<bool, LogError> {
    let name = file_names::key(base);
    let file = match storage.open_medium(&name) {
        Err(error) if small_file::is_no_file(&error) => return Ok(false),
        opened => opened.map_err(|error| LogError::new("open", &name, error))?,
    };
    let mut content = vec![0; 2 * COPY_AT];
    let read = file.read_at(&mut content, 0).map_err(|error| LogError::new("read", &name, error))?;
    content.truncate(read);
    Ok(StoredKey::decode(&content).is_some_and(|stored| stored.is_whole))
}

/// Repairs the key file of the segment at `base` if it is damaged, from the remaining copy or from `key`, the key in
/// memory. Returns whether it was damaged. Durable after the next `sync_directory`.
pub(crate) fn mend(storage: &dyn Storage, keys: &LogKeys, base: Offset, key: &DataKey) -> Result<bool, KeyFileError> {
    match StoredKey::read(storage, base)? {
        Some(stored) if stored.is_whole => return Ok(false),
        Some(stored) => stored.mend(storage, base)?,
        None => write(storage, base, &keys.ring.wrap(&place(keys, base), key.bytes()).map_err(failed(base))?)?,
    }
    Ok(true)
}

impl LogKeys {
    /// Wraps every data key of the log in `storage` with the current master key, durably. Older master keys are then
    /// no longer needed. Returns how many data keys were changed. No data is changed. The log may be open, but no
    /// program may write to it meanwhile. Damaged key files stay as they are.
    ///
    /// # Errors
    /// When a key cannot be read or written. The keys that were already changed stay changed.
    pub fn rewrap(&self, storage: &dyn Storage) -> Result<usize, KeyFileError> {
        let mut count = 0;
        for base in keyed(storage)? {
            let Some(StoredKey { wrapped, .. }) = StoredKey::read(storage, base)? else { continue };
            if !self.ring.is_current(&wrapped.master_id) {
                let place = place(self, base);
                let bytes = self.ring.unwrap(&place, &wrapped).map_err(failed(base))?;
                write(storage, base, &self.ring.wrap(&place, &bytes).map_err(failed(base))?)?;
                count += 1;
            }
        }
        if count > 0 {
            small_file::sync_directory(storage)?;
        }
        Ok(count)
    }
}

/// The names of the master keys that the log in `storage` needs, each with the number of data keys that it unwraps.
/// Damaged key files are not counted.
///
/// # Errors
/// When the storage fails.
pub fn master_keys_in_use(storage: &dyn Storage) -> Result<BTreeMap<String, usize>, KeyFileError> {
    let mut in_use = BTreeMap::new();
    for base in keyed(storage)? {
        if let Some(StoredKey { wrapped, .. }) = StoredKey::read(storage, base)? {
            *in_use.entry(wrapped.master_id).or_default() += 1;
        }
    }
    Ok(in_use)
}

/// The base offsets of the segments with a data key.
fn keyed(storage: &dyn Storage) -> Result<Vec<Offset>, LogError> {
    let files = storage.list().map_err(|error| LogError::new("list", ".", error))?;
    Ok(files.iter().filter_map(|file| file_names::parse_key(&file.name)).collect())
}

fn write(storage: &dyn Storage, base: Offset, wrapped: &WrappedKey) -> Result<(), LogError> {
    let copy = wrapped.encode();
    let mut content = copy.clone();
    content.resize(COPY_AT, 0);
    content.extend_from_slice(&copy);
    small_file::replace(storage, &file_names::key(base), &content)
}

/// The place to which the data key is bound.
fn place(keys: &LogKeys, base: Offset) -> Vec<u8> {
    [keys.place.as_bytes(), &[0], &base.get().to_le_bytes()].concat()
}

fn failed(base: Offset) -> impl Fn(KeyError) -> KeyFileError {
    move |source| KeyFileError::Key { file: file_names::key(base), source }
}
