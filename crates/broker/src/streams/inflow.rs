//! The mark of a stream that only the servers write to: a restore, an import, a mount or a link.

use std::fmt;

use liftbridge_metadata_raft::Stream;
use liftbridge_partition::SwitchPhase;
use liftbridge_types::{ArchiveId, StreamId, TopicConfigs};

/// Why the servers write to a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Inflow {
    /// A restore is giving it its pointers.
    Restore,
    /// Its leaders copy restored messages into their logs.
    Copy,
    /// An import sends it batches.
    Import,
    /// It mirrors a stream of another cluster. Its stored text is `link [PHASE] SOURCE`.
    Link,
    /// It is a fixed state of another stream.
    Pinned,
    /// It follows this stream in this archive.
    Mount(ArchiveId, StreamId),
}

impl Inflow {
    pub(crate) fn of(configs: &TopicConfigs) -> Option<Self> {
        let text: String = configs.get(TopicConfigs::INFLOW)?;
        if let ["mount", archive, stream] = text.split(' ').collect::<Vec<_>>()[..] {
            return Some(Self::Mount(ArchiveId(archive.parse().ok()?), StreamId::new(stream.parse().ok()?)));
        }
        [Self::Restore, Self::Copy, Self::Import, Self::Link, Self::Pinned]
            .into_iter()
            .find(|inflow| text.split(' ').next() == Some(&inflow.to_string()))
    }

    /// The stored text for a mirror of `source`. [`source_of_mirror`] reads it.
    pub(crate) fn text_of_mirror(source: &str, phase: Option<SwitchPhase>) -> String {
        match phase {
            Some(phase) => format!("{} {} {source}", Self::Link, phase.word()),
            None => format!("{} {source}", Self::Link),
        }
    }

    pub(crate) fn is_mount(self) -> bool {
        matches!(self, Self::Pinned | Self::Mount(..))
    }
}

/// The text in the metadata. Never reuse one.
impl fmt::Display for Inflow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Restore => f.write_str("restore"),
            Self::Copy => f.write_str("copy"),
            Self::Import => f.write_str("import"),
            Self::Link => f.write_str("link"),
            Self::Pinned => f.write_str("pinned"),
            Self::Mount(archive, stream) => write!(f, "mount {} {}", archive.0, stream.get()),
        }
    }
}

/// The source of a mirror, for people.
pub(super) fn source_of_mirror(configs: &TopicConfigs) -> Option<String> {
    let before_source = Inflow::text_of_mirror("", SwitchPhase::of(configs));
    Some(configs.get::<String>(TopicConfigs::INFLOW)?.strip_prefix(&before_source)?.to_owned())
}

/// Whether the restore of the stream is under way, or was interrupted. The stream has never taken a publish, and may
/// lack the positions of its groups.
pub(crate) fn is_half_restored(stream: &Stream) -> bool {
    Inflow::of(&stream.overrides.topic_configs) == Some(Inflow::Restore)
}
