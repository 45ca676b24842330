//! What is known about each kind of request, apart from its fields.

use std::ops::RangeInclusive;

use crate::field::Field;
use crate::form::Form;

/// One kind of request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Api {
    /// Its number in headers.
    pub key: i16,
    /// Its name in Kafka.
    pub name: &'static str,
    /// The versions that this codec reads and writes.
    pub versions: RangeInclusive<i16>,
    /// The first version with compact lengths and tagged fields.
    pub flexible_from: Option<i16>,
}

impl Api {
    /// How the messages of this version are written.
    pub fn form(&self, version: i16) -> Form {
        Form { version, is_flexible: self.flexible_from.is_some_and(|first| version >= first) }
    }
}

/// A request.
pub trait Call: Field {
    /// Its kind.
    const API: Api;
    /// The response to it.
    type Response: Field;
}

macro_rules! apis {
    ($($module:ident: $key:literal $name:literal, $versions:expr, $flexible_from:expr;)*) => {
        $(impl $crate::Call for $module::Request {
            const API: $crate::Api =
                $crate::Api { key: $key, name: $name, versions: $versions, flexible_from: $flexible_from };
            type Response = $module::Response;
        })*

        /// All kinds of requests, by key.
        pub const APIS: &[$crate::Api] = &[$(<$module::Request as $crate::Call>::API,)*];

        /// Decodes the body of a request or of a response, and encodes it again. For tests and fuzzing.
        ///
        /// # Errors
        /// When the bytes are no such message.
        #[doc(hidden)]
        pub fn recode(api: &$crate::Api, version: i16, is_request: bool, body: bytes::Bytes) -> Result<Vec<u8>, $crate::DecodeError> {
            use $crate::Field as _;
            let form = api.form(version);
            match (api.key, is_request) {
                $(($key, true) => Ok($module::Request::decode(body, form)?.encode(form)),
                ($key, false) => Ok($module::Response::decode(body, form)?.encode(form)),)*
                _ => Err($crate::DecodeError::Truncated),
            }
        }
    };
}

pub(crate) use apis;
