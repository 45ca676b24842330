//! Converts rules, users and quotas to and from their protobuf messages.
//!
//! The API, the client and the metadata log use the same messages. So the conversion, which checks every name and
//! number, exists once.

mod change;
mod password;
mod quota;
mod rule;
mod snapshot;
#[cfg(test)]
mod tests;

use std::fmt::Display;

use thiserror::Error;

/// A value that has a protobuf message.
pub trait Wire: Sized {
    /// The message.
    type Message;

    /// The message for this value.
    fn to_wire(&self) -> Self::Message;

    /// The value of a message.
    ///
    /// # Errors
    /// When a field is missing or not valid.
    fn from_wire(message: Self::Message) -> Result<Self, InvalidMessage>;
}

/// A field of a message is missing or not valid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("`{field}`: {reason}")]
pub struct InvalidMessage {
    /// The field's name.
    pub field: &'static str,
    /// What is wrong with it.
    pub reason: String,
}

/// Turns a reason into the error of a field.
fn invalid<E: Display>(field: &'static str) -> impl Fn(E) -> InvalidMessage {
    move |reason| InvalidMessage { field, reason: reason.to_string() }
}

fn required<T>(field: &'static str, value: Option<T>) -> Result<T, InvalidMessage> {
    value.ok_or("it is missing").map_err(invalid(field))
}

fn all_from_wire<T: Wire, C: FromIterator<T>>(messages: Vec<T::Message>) -> Result<C, InvalidMessage> {
    messages.into_iter().map(T::from_wire).collect()
}
