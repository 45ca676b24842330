//! Packs the blocks and manifests of many partitions into few objects.

use std::time::Duration;

use liftbridge_types::{ArchiveWriter, ObjectId, Place};
use tokio::time::Instant;

use crate::archives::Archives;
use crate::contents::Contents;
use crate::error::ArchiveError;
use crate::folder::Folder;
use crate::metrics::UPLOADED_BYTES;

/// The most bytes of an object, unless a single batch is larger. One request uploads it, so a crash leaves no parts.
pub const OBJECT_BYTES_TARGET: usize = 32 * 1024 * 1024;

/// Fills and uploads the objects of one process.
#[derive(Debug)]
pub struct Packer {
    archives: Archives,
    folder: Folder,
    /// The object that is being filled.
    object: ObjectId,
    content: Vec<u8>,
    pub(crate) table: Contents,
    /// The most bytes a second. 0 = no limit.
    rate: u64,
    /// The time at which the bytes so far are within that rate.
    paid_until: Instant,
}

impl Packer {
    /// There must be only one packer for each writer, because it numbers the objects.
    pub fn new(archives: &Archives, folder: Folder, writer: ArchiveWriter, rate: u64) -> Self {
        let object = ObjectId { archive: folder.id(), writer, number: 1 };
        Self {
            archives: archives.clone(),
            folder,
            object,
            content: Vec::new(),
            table: Contents::default(),
            rate,
            paid_until: Instant::now(),
        }
    }

    pub(crate) fn folder(&self) -> &Folder {
        &self.folder
    }

    /// Gives up the bytes that are not uploaded yet. Returns the number of the next object.
    pub(crate) fn begin_anew(&mut self) -> u64 {
        (self.content, self.table) = Default::default();
        self.paid_until = Instant::now();
        self.object.number += 1;
        self.object.number
    }

    /// The number of the object that is being filled.
    pub(crate) fn number(&self) -> u64 {
        self.object.number
    }

    /// The place that `length` bytes get from the next [`Self::push`].
    pub(crate) async fn reserve(&mut self, length: usize) -> Result<Place, ArchiveError> {
        if self.content.len() + length > OBJECT_BYTES_TARGET {
            self.flush().await?;
        }
        self.keep_rate(length).await;
        let small = |bytes: usize| u32::try_from(bytes).expect("a batch has at most 128 MiB");
        Ok(Place { object: self.object, position: small(self.content.len()), length: small(length) })
    }

    /// The time of reads and requests counts towards the pause. After a long stall, at most one object is made up for.
    async fn keep_rate(&mut self, length: usize) {
        if self.rate > 0 {
            let time_of = |bytes: usize| Duration::from_secs_f64(bytes as f64 / self.rate as f64);
            let stalled = self.paid_until.elapsed().saturating_sub(time_of(OBJECT_BYTES_TARGET));
            self.paid_until += stalled + time_of(length);
            tokio::time::sleep_until(self.paid_until).await;
        }
    }

    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.content.extend_from_slice(bytes);
    }

    /// Uploads the object that is being filled, if it has any bytes. Then uploads its table of contents.
    ///
    /// # Errors
    /// When the store refuses. Then no place in that object may be used.
    pub async fn flush(&mut self) -> Result<(), ArchiveError> {
        if self.content.is_empty() {
            return Ok(());
        }
        let (object, content) = (self.object, std::mem::take(&mut self.content));
        let (bytes, table) = (content.len() as u64, std::mem::take(&mut self.table));
        self.object.number += 1;
        self.folder.put(&Folder::data_name(object), content).await?;
        if let Some(table) = table.encode(&self.archives, &self.folder)? {
            self.folder.put(&Folder::contents_name(object), table).await?;
        }
        metrics::counter!(UPLOADED_BYTES).increment(bytes);
        Ok(())
    }
}
