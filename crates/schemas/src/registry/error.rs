//! Why the registry refuses a request.

use std::fmt::Display;

use liftbridge_errors::classes;
use liftbridge_types::{SchemaName, SubjectVersion};
use thiserror::Error;

use crate::mismatch::InvalidSchema;

/// Declares [`Code`] from a table with one row for each refusal: its name, Confluent's number, and its class.
macro_rules! refusals {
    ($($(#[$doc:meta])* $name:ident = $number:literal, $class:expr;)*) => {
        /// Which refusal a [`RegistryError`] is.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Code {
            $($(#[$doc])* $name,)*
        }

        impl Code {
            /// Every refusal.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// The `error_code` in Confluent's REST API. Several refusals share 42205, "operation not permitted".
            pub const fn number(self) -> u16 {
                match self {
                    $(Self::$name => $number,)*
                }
            }
        }

        classes!(RegistryError { $(RegistryError { code: Code::$name, .. } => $class,)* });
    };
}

// `no-schema` and `registry-unavailable` are released, so several refusals go on sharing each.
refusals! {
    /// The client has not logged in.
    NoLogin = 40101, Denied.because("no-credentials");
    /// The client lacks a right.
    Denied = 40301, Denied.because("denied");
    /// The cluster's own registry is off, or an outside one is in use.
    Elsewhere = 40400, WrongState.because("no-own-registry");
    /// There is no such subject.
    NoSubject = 40401, NotFound.because("no-schema");
    /// The subject has no such version.
    NoVersion = 40402, NotFound.because("no-schema");
    /// There is no such schema, or the client may not read it.
    NoSchema = 40403, NotFound.because("no-schema");
    /// The subject is deleted already, but not permanently.
    SubjectDeleted = 40404, WrongState.because("subject-deleted");
    /// The subject must be deleted before it is deleted permanently.
    SubjectNotDeleted = 40405, WrongState.because("subject-not-deleted");
    /// The version is deleted already, but not permanently.
    VersionDeleted = 40406, WrongState.because("version-deleted");
    /// The version must be deleted before it is deleted permanently.
    VersionNotDeleted = 40407, WrongState.because("version-not-deleted");
    /// The subject has no settings of its own.
    NoConfig = 40408, NotFound.because("no-schema");
    /// The subject has no mode of its own.
    NoMode = 40409, NotFound.because("no-schema");
    /// The schema breaks the subject's level of compatibility.
    Incompatible = 40901, WrongState.because("incompatible-schema");
    /// The schema is invalid, too large or too complex.
    BadSchema = 42201, Invalid.because("invalid-schema");
    /// The number of the version is invalid.
    BadVersion = 42202, Invalid.because("invalid-version");
    /// There is no such level, policy or setting.
    BadLevel = 42203, Invalid.because("invalid-compatibility");
    /// There is no such mode.
    BadMode = 42204, Invalid.because("invalid-mode");
    /// The mode is `READONLY`.
    ReadOnly = 42205, Readonly.because("registry-readonly");
    /// The registry mirrors that of another cluster.
    Mirrored = 42205, Readonly.because("registry-mirrored");
    /// Records of `__schemas` are lost, so it takes no changes.
    Damaged = 42205, Readonly.because("registry-damaged");
    /// The mode is `IMPORT`, and the version brings no id.
    Importing = 42205, WrongState.because("import-needs-id");
    /// The version brings an id, and the mode is not `IMPORT`.
    NotImporting = 42205, WrongState.because("id-needs-import");
    /// There are versions already, so `IMPORT` must be forced.
    HasVersions = 42205, WrongState.because("import-needs-force");
    /// An id, guid or version stands for another schema here.
    IdTaken = 42205, WrongState.because("schema-id-taken");
    /// All ids are used.
    NoIdsLeft = 42205, WrongState.because("no-schema-ids-left");
    /// The memory for schemas is full, or the client's share of it.
    Full = 42205, WrongState.because("registry-full");
    /// A list is too long, or the client uses too many schemas at once.
    OverLimit = 42205, WrongState.because("registry-limit");
    /// Another schema refers to the version.
    Referenced = 42206, WrongState.because("schema-referenced");
    /// The name of the subject is invalid.
    BadSubject = 42208, Invalid.because("invalid-schema-subject");
    /// The change was not confirmed in time. It may have been made, and can be repeated.
    Late = 50002, Unavailable.because("registry-unavailable");
    /// The registry cannot answer now.
    Unavailable = 50004, Unavailable.because("registry-unavailable");
}

/// A refusal.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{text}")]
pub struct RegistryError {
    /// Which refusal it is.
    pub code: Code,
    /// What is wrong.
    pub text: String,
}

impl Code {
    /// A refusal of this kind.
    pub fn because(self, text: impl Display) -> RegistryError {
        RegistryError { code: self, text: text.to_string() }
    }

    /// Its status in HTTP: the first three digits of its number, or 503 if the request can be repeated.
    pub fn status(self) -> u16 {
        if matches!(self, Self::Late | Self::Unavailable) { 503 } else { self.number() / 100 }
    }
}

impl RegistryError {
    /// The registry does not have this.
    pub fn missing(name: &SchemaName) -> Self {
        let code = match name {
            SchemaName::Latest(_) => Code::NoSubject,
            SchemaName::Version(_) => Code::NoVersion,
            _ => Code::NoSchema,
        };
        code.because(format_args!("the registry does not have {name}"))
    }

    pub(super) fn no_subject(subject: &str) -> Self {
        Self::missing(&SchemaName::Latest(subject.to_owned()))
    }

    pub(super) fn no_version(subject: &str, version: u32) -> Self {
        Self::missing(&SchemaName::Version(SubjectVersion::new(subject, version)))
    }
}

impl From<InvalidSchema> for RegistryError {
    fn from(invalid: InvalidSchema) -> Self {
        Code::BadSchema.because(format_args!("the schema is invalid: {invalid}"))
    }
}
