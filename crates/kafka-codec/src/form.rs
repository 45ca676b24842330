//! What decides the bytes of a message, besides its values.

/// How a message is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Form {
    /// The version. It decides which fields the message has.
    pub version: i16,
    /// Whether lengths are varints, and each struct ends with tagged fields.
    pub is_flexible: bool,
}
