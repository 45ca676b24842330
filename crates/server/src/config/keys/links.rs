//! The settings of the links to other clusters.

use super::declaration::{MIB, unset, works};
use crate::config::key::{Key, Kind};

pub(super) const KEYS: &[Key] = &[
    unset(
        "links.directory",
        Kind::Path,
        "Directory with a folder for each [link](../links.md#tls-logins-and-rights) that needs certificates or a login.",
    ),
    works(
        "limits.links.bytes",
        Kind::Size(MIB, i64::MAX),
        "256MiB",
        "Most bytes that the sources of all links may have on their way to this server.",
    ),
];
