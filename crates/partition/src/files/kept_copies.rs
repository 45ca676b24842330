//! The files of a replica that this server no longer uses. They may be the last copy of committed messages, so they are
//! only renamed here. The broker deletes them when the leader has confirmed that it has those messages.
//!
//! ```text
//! streams/7-orders/0/                                 the replica of partition 0
//! streams/7-orders/released-0-1767225600000/          a copy that is not compared with the leader's log yet
//! streams/7-orders/kept-0-1767225600000-from-8/       a copy with messages from offset 8 on that the leader lacks
//! ```

use std::io;

use liftbridge_commitlog::Volume;
use liftbridge_types::{Offset, PartitionId, StreamId, Timestamp};

/// The files of a former replica. They stay in the directory of their stream, and are deleted with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptCopy {
    /// The stream.
    pub stream: StreamId,
    /// The directory of the stream.
    pub parent: String,
    /// The partition.
    pub partition: PartitionId,
    /// When it was released, in milliseconds since 1970. That tells several copies of one partition apart.
    released_at: u64,
    /// The first offset whose message the leader lacks. `None` until that is known.
    pub lacked_from: Option<Offset>,
}

impl KeptCopy {
    /// Takes the directory of a partition out of use. It is no error if there is none.
    ///
    /// # Errors
    /// When the directory cannot be renamed.
    pub fn release(
        volume: &dyn Volume,
        stream: StreamId,
        parent: &str,
        partition: PartitionId,
        now: Timestamp,
    ) -> io::Result<Self> {
        let released_at = (now.as_nanos() / 1_000_000).unsigned_abs();
        let copy = Self { stream, parent: parent.to_owned(), partition, released_at, lacked_from: None };
        volume.rename_directory(&copy.former_directory(), &copy.directory())?;
        Ok(copy)
    }

    /// The copy in the directory `name` of a stream. `None` if that is no copy.
    pub fn named(stream: StreamId, parent: &str, name: &str) -> Option<Self> {
        let words = Vec::from_iter(name.split('-'));
        let lacked_from = match words.as_slice() {
            ["released", _, _] => None,
            ["kept", _, _, "from", offset] => Some(Offset::new(offset.parse().ok()?)),
            _ => return None,
        };
        let partition = PartitionId::new(words.get(1)?.parse().ok()?)?;
        let released_at = words.get(2)?.parse().ok()?;
        Some(Self { stream, parent: parent.to_owned(), partition, released_at, lacked_from })
    }

    /// Where its files are.
    pub fn directory(&self) -> String {
        let Self { parent, partition, released_at, .. } = self;
        match self.lacked_from {
            None => format!("{parent}/released-{partition}-{released_at}"),
            Some(offset) => format!("{parent}/kept-{partition}-{released_at}-from-{offset}"),
        }
    }

    /// Where its files were. The keys of an encrypted log are bound to that name.
    pub fn former_directory(&self) -> String {
        format!("{}/{}", self.parent, self.partition)
    }

    /// Notes for good that the leader lacks messages from this offset on. The leader's retention may hide that later.
    ///
    /// # Errors
    /// When the directory cannot be renamed.
    pub fn keep_from(&self, volume: &dyn Volume, offset: Offset) -> io::Result<Self> {
        let kept = Self { lacked_from: Some(offset), ..self.clone() };
        volume.rename_directory(&self.directory(), &kept.directory())?;
        Ok(kept)
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_commitlog::MemoryVolume;

    use super::*;

    #[test]
    fn a_copy_is_found_again_by_the_name_of_its_directory() {
        let volume = MemoryVolume::new();
        let stream = StreamId::new(7);
        let parent = "streams/7-a-b";
        volume.directory("streams/7-a-b/3").create("file").unwrap();
        let found = || {
            Vec::from_iter(
                volume.list_directories(parent).unwrap().iter().map(|name| KeptCopy::named(stream, parent, name)),
            )
        };
        assert_eq!(found(), [None]);

        let now = Timestamp::from_nanos(5_000_000);
        let released = KeptCopy::release(&volume, stream, parent, PartitionId::new(3).unwrap(), now).unwrap();
        assert_eq!(released.directory(), "streams/7-a-b/released-3-5");
        assert_eq!(found(), [Some(released.clone())]);

        let kept = released.keep_from(&volume, Offset::new(8)).unwrap();
        assert_eq!(kept.directory(), "streams/7-a-b/kept-3-5-from-8");
        assert_eq!(found(), [Some(kept)]);
    }
}
