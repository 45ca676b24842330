//! What a program needs to know about an error. The text is for people, and is free to change.
//!
//! Each error type has one table of its classes. A listener gives each kind a code, and lists only the exceptions that
//! its clients need.

use std::fmt::Display;

use crate::metadata::MetadataUnavailable;

/// What is wrong, as far as it decides what a client does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The request is wrong as a whole.
    Invalid,
    /// A name is illegal or reserved.
    BadName,
    /// The stream never takes this message.
    BadMessage,
    /// The message is too large.
    TooLarge,
    /// There is no such stream, partition, group or server.
    NotFound,
    /// It exists already.
    Exists,
    /// It belongs to another user.
    Denied,
    /// The partition takes no messages from this writer.
    Readonly,
    /// The request does not fit the present state, and waiting does not change that.
    WrongState,
    /// The message would not get the offset that its publisher expects.
    WrongOffset,
    /// The offset is not in the partition.
    OutOfRange,
    /// The message does not follow the producer's last one.
    OutOfSequence,
    /// Another process has taken over.
    Fenced,
    /// A table or a disk has no room for another entry.
    Full,
    /// Nothing is left to read.
    End,
    /// Stored bytes do not match their checksum.
    Damaged,
    /// Some server is too old.
    Unsupported,
    /// The server has failed.
    Internal,
    /// Another server leads the partition or coordinates the group, or none does.
    NotLeader,
    /// The partition lacks replicas or memory at the moment.
    Busy,
    /// The disk takes no writes at the moment.
    Storage,
    /// The server or the cluster cannot do it at the moment.
    Unavailable,
}

impl ErrorKind {
    /// Whether the same request may succeed later, or at another server.
    pub const fn passes(self) -> bool {
        matches!(self, Self::NotLeader | Self::Busy | Self::Storage | Self::Unavailable)
    }

    /// The class of an error of this kind.
    pub const fn because(self, reason: &'static str) -> ErrorClass {
        ErrorClass { kind: self, reason, may_be_stored: false }
    }

    /// The same for a message that may have been stored all the same.
    pub const fn in_doubt(self, reason: &'static str) -> ErrorClass {
        ErrorClass { kind: self, reason, may_be_stored: true }
    }
}

/// An error as data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ErrorClass {
    /// What is wrong.
    pub kind: ErrorKind,
    /// The name by which clients know the error. Never change one.
    pub reason: &'static str,
    /// Whether a message may be stored twice if it is published again.
    pub may_be_stored: bool,
}

/// An error that clients can get.
pub trait Classified: Display {
    /// The error as data.
    fn class(&self) -> ErrorClass;

    /// The cause, if the request needed a change of the metadata and the cluster could not make it.
    fn metadata(&self) -> Option<&MetadataUnavailable> {
        None
    }
}

/// Implements [`Classified`] from a table. The variant after `metadata` holds a [`MetadataUnavailable`].
#[macro_export]
macro_rules! classes {
    ($error:ty $(, metadata $variant:ident)? { $($pattern:pat $(if $guard:expr)? => $class:expr,)* }) => {
        impl $crate::Classified for $error {
            fn class(&self) -> $crate::ErrorClass {
                use $crate::ErrorKind::*;
                match self {
                    $($pattern $(if $guard)? => $class,)*
                    $(Self::$variant(cause) => $crate::Classified::class(cause),)?
                }
            }

            $(fn metadata(&self) -> Option<&$crate::MetadataUnavailable> {
                if let Self::$variant(cause) = self { Some(cause) } else { None }
            })?
        }
    };
}
