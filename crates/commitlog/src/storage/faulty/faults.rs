//! The schedule of the operations that fail.

use std::collections::BTreeMap;
use std::ops::Range;
use std::{io, mem};

use crate::platform::{DEVICE_ERROR, OUT_OF_DESCRIPTORS_ERRORS};

/// The planned faults, and the number of operations so far.
#[derive(Debug, Default)]
pub(super) struct Faults {
    operation_count: u64,
    /// The errors by the number of the operation that they affect.
    operations: BTreeMap<u64, io::ErrorKind>,
    syncs: Option<io::ErrorKind>,
    /// From the operation with this number on, no file or directory can be opened.
    files_exhausted: Option<u64>,
    /// From the operation with this number on, the power is off.
    power_off: Option<u64>,
    free_bytes: Option<u64>,
    /// Unreadable ranges by the path of the file.
    unreadable: BTreeMap<String, Range<u64>>,
}

impl Faults {
    pub(super) fn operation_count(&self) -> u64 {
        self.operation_count
    }

    pub(super) fn plan_operation(&mut self, after: u64, kind: io::ErrorKind) {
        self.operations.insert(self.operation_count.saturating_add(after), kind);
    }

    pub(super) fn plan_syncs(&mut self, kind: Option<io::ErrorKind>) {
        self.syncs = kind;
    }

    /// After `after` more operations, no file can be opened. `None` = files can be opened.
    pub(super) fn plan_exhaustion(&mut self, after: Option<u64>) {
        self.files_exhausted = after.map(|after| self.operation_count.saturating_add(after));
    }

    /// Replaces the number of the operation from which on no file can be opened. Returns the old value.
    pub(super) fn put_exhaustion(&mut self, first: Option<u64>) -> Option<u64> {
        mem::replace(&mut self.files_exhausted, first)
    }

    /// Returns an error if the current operation can get no file descriptor.
    pub(super) fn on_open(&self) -> io::Result<()> {
        let is_exhausted = self.files_exhausted.is_some_and(|first| first < self.operation_count);
        if is_exhausted { Err(io::Error::from_raw_os_error(OUT_OF_DESCRIPTORS_ERRORS[0])) } else { Ok(()) }
    }

    /// Cuts the power after `after` more operations. `None` = the power stays on.
    pub(super) fn plan_power_cut(&mut self, after: Option<u64>) {
        self.power_off = after.map(|after| self.operation_count.saturating_add(after));
    }

    /// Whether the power was cut before the current operation.
    pub(super) fn is_power_off(&self) -> bool {
        self.power_off.is_some_and(|first| first < self.operation_count)
    }

    pub(super) fn plan_unreadable(&mut self, path: &str, range: Option<Range<u64>>) {
        match range {
            Some(range) => self.unreadable.insert(path.to_owned(), range),
            None => self.unreadable.remove(path),
        };
    }

    pub(super) fn limit_free_bytes(&mut self, bytes: Option<u64>) {
        self.free_bytes = bytes;
    }

    pub(super) fn free_bytes(&self) -> Option<u64> {
        self.free_bytes
    }

    /// Counts one operation. Returns the error planned for it.
    pub(super) fn on_operation(&mut self) -> io::Result<()> {
        let number = self.operation_count;
        self.operation_count += 1;
        self.operations.remove(&number).map_or(Ok(()), |kind| Err(kind.into()))
    }

    pub(super) fn on_sync(&self) -> io::Result<()> {
        self.syncs.map_or(Ok(()), |kind| Err(kind.into()))
    }

    pub(super) fn on_read(&self, path: &str, range: &Range<u64>) -> io::Result<()> {
        let bad = self.unreadable.get(path);
        if bad.is_some_and(|bad| bad.start < range.end && range.start < bad.end) {
            return Err(io::Error::from_raw_os_error(DEVICE_ERROR));
        }
        Ok(())
    }

    /// Takes room for `bytes` bytes, or as much as there is. Returns how much.
    pub(super) fn take_room(&mut self, bytes: u64) -> u64 {
        let Some(free) = &mut self.free_bytes else { return bytes };
        let taken = bytes.min(*free);
        *free -= taken;
        taken
    }

    pub(super) fn give_room(&mut self, bytes: u64) {
        if let Some(free) = &mut self.free_bytes {
            *free = free.saturating_add(bytes);
        }
    }
}
