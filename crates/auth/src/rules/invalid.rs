//! Why a rule or a name is not valid.

use std::fmt;
use std::sync::Arc;

use liftbridge_types::NAME_BYTES_MAX;
use thiserror::Error;

use super::resource::Kind;

/// The rule cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum InvalidRule {
    /// The name is no action and no word for several.
    #[error("`{0}` is no action: use `read`, `write`, `manage`, `all`, or a name such as `Publish`")]
    UnknownAction(String),
    /// The rule has no action.
    #[error("the rule has no action")]
    NoAction,
    /// The rule has an action that never acts on its kind of resource.
    #[error("`{action}` does not apply to a {}", kind.name())]
    OtherKind {
        /// The action or word.
        action: &'static str,
        /// The kind of the rule's resource.
        kind: Kind,
    },
    /// A wildcard stands before the end of a name.
    #[error("`{0}` has a `*` before its end: only prefixes such as `orders-*` are possible")]
    InnerWildcard(String),
    /// A name is not valid.
    #[error("`{}` is not valid: {reason}", name.escape_debug())]
    Name {
        /// The name, or its beginning.
        name: String,
        /// Why not.
        reason: String,
    },
}

impl InvalidRule {
    pub(crate) fn name(name: &str, reason: impl fmt::Display) -> Self {
        Self::Name { name: name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned(), reason: reason.to_string() }
    }
}

/// The name of a user, role, group or client id, if it is valid.
///
/// # Errors
/// When it is empty, too long, or has a control character.
pub fn check_name(name: &str) -> Result<Arc<str>, InvalidRule> {
    match name.len() {
        1..=NAME_BYTES_MAX if name.contains(char::is_control) => {
            Err(InvalidRule::name(name, "it has a control character"))
        }
        1..=NAME_BYTES_MAX => Ok(name.into()),
        _ => Err(InvalidRule::name(name, format_args!("a name has 1 to {NAME_BYTES_MAX} bytes"))),
    }
}
