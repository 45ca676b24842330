//! Why a call about schemas has failed.

use thiserror::Error;

use super::CallError;

/// Why a call about schemas, or about the checks of a stream, has failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum SchemaError {
    /// The server has sent something that this client cannot read.
    #[error("the server has sent a schema or a list of subjects that cannot be read")]
    Malformed,
    /// A broker has refused, or none has answered. What does not exist has the code `NotFound`. A server without
    /// schemas answers `Unimplemented`.
    #[error(transparent)]
    Call(#[from] CallError),
}
