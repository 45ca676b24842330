//! The settings of the data directory and the safety of the data.

use super::declaration::{ANY_SIZE, ANY_TIME, unset, works};
use crate::config::key::{Key, Kind};

pub(super) const KEYS: &[Key] = &[
    unset(
        "data.dir",
        Kind::Path,
        "Directory everything is kept in. Without it `liftbridge/<clustering.namespace>` in `$XDG_STATE_HOME`, else in \
         `~/.local/state`, else in `/var/lib`.",
    ),
    works(
        "data.private",
        Kind::Flag,
        "true",
        "Only the server's user may read its files, and those in a store of the type `local`. A umask or a folder's mode \
         that admits only a group stays. With `false`, the umask alone decides.",
    ),
    works(
        "log.sync",
        Kind::Sync,
        "commit",
        "When appends are forced to the disk: `commit` before they count as committed, `never`, or at least every so \
         often (`100ms`). What each survives is in docs/durability.md.",
    ),
    works(
        "log.scrub.rate",
        ANY_SIZE,
        "16MiB",
        "Most bytes a second that the scrubber reads to find damage before a reader does; 0 = no scrubbing. See \
         docs/damage.md.",
    ),
    works(
        "log.scrub.interval",
        Kind::Duration,
        "168h",
        "How often the scrubber reads all stored data, at least a second.",
    ),
    works(
        "batch.max.messages",
        Kind::Integer(1, 1_000_000),
        "1024",
        "Most single messages that are appended at once. A client's batch stays whole.",
    ),
    works("batch.max.time", ANY_TIME, "0s", "How long a batch waits for more messages; 0 = not at all."),
];
