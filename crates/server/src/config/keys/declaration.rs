//! Short ways to write the settings in the tables beside this file.

use crate::config::key::{Key, Kind, Status};

/// Any number; 0 has a special meaning.
pub(super) const ANY: Kind = Kind::Limit(&Kind::Integer(0, i64::MAX));
/// Any size in bytes; 0 has a special meaning.
pub(super) const ANY_SIZE: Kind = Kind::Limit(&Kind::Size(0, i64::MAX));
/// Any duration; 0 has a special meaning.
pub(super) const ANY_TIME: Kind = Kind::Limit(&Kind::Duration);
/// A number of things; 0 has a special meaning.
pub(super) const COUNT: Kind = Kind::Limit(&Kind::Integer(0, i32::MAX as i64));
pub(super) const MIB: i64 = 1024 * 1024;

/// A setting that works, with its default.
pub(super) const fn works(name: &'static str, kind: Kind, default: &'static str, about: &'static str) -> Key {
    Key { name, kind, default: Some(default), status: Status::Works, about }
}

/// A setting that works and has no default.
pub(super) const fn unset(name: &'static str, kind: Kind, about: &'static str) -> Key {
    Key { name, kind, default: None, status: Status::Works, about }
}

/// A setting that is accepted and has no effect. `status` says why.
pub(super) const fn idle(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    status: Status,
    about: &'static str,
) -> Key {
    Key { name, kind, default: Some(default), status, about }
}
