//! The settings of the audit log.

use super::declaration::{unset, works};
use crate::config::key::{Key, Kind};

pub(super) const KEYS: &[Key] = &[
    works(
        "audit.enabled",
        Kind::OneOf(&["auto", "on", "off", "true", "false"]),
        "auto",
        "Write the audit log. `auto` = while there are users, rules or a policy file, or the access mode is not \
         `open`. `true` and `false` mean `on` and `off`.",
    ),
    works(
        "audit.events",
        Kind::List,
        "login, denied, change, data",
        "Classes of events that the audit log records. The class `system` is always recorded.",
    ),
    unset(
        "audit.file",
        Kind::Path,
        "Directory of the audit files; by default `audit` in the data directory. Each server needs its own.",
    ),
    works("audit.stream", Kind::Flag, "false", "Copy this server's audit records to the stream `__audit`."),
    works("audit.stdout", Kind::Flag, "false", "Copy this server's audit records to standard output."),
    works(
        "audit.on.failure",
        Kind::OneOf(&["go-on", "refuse"]),
        "go-on",
        "What happens while audit records are lost: `go-on` counts them; `refuse` also refuses changes and new logins.",
    ),
];
