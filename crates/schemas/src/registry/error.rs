//! Why the registry refuses a request.

use std::fmt::Display;

use liftbridge_types::{SchemaName, SubjectVersion};
use thiserror::Error;

use crate::mismatch::InvalidSchema;

/// Confluent's codes. The first three digits are the status in HTTP, except for the last two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names say it")]
pub enum Code {
    NoLogin = 40101,
    Denied = 40301,
    /// This server has no registry of its own.
    Elsewhere = 40400,
    NoSubject = 40401,
    NoVersion = 40402,
    NoSchema = 40403,
    SubjectDeleted = 40404,
    SubjectNotDeleted = 40405,
    VersionDeleted = 40406,
    VersionNotDeleted = 40407,
    NoConfig = 40408,
    NoMode = 40409,
    Incompatible = 40901,
    BadSchema = 42201,
    BadVersion = 42202,
    BadLevel = 42203,
    BadMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    BadSubject = 42208,
    /// A change may have been made.
    Late = 50002,
    Unavailable = 50004,
}

/// A refusal.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{text}")]
pub struct RegistryError {
    /// Its kind.
    pub code: Code,
    /// What is wrong.
    pub text: String,
}

impl Code {
    /// A refusal of this kind.
    pub fn because(self, text: impl Display) -> RegistryError {
        RegistryError { code: self, text: text.to_string() }
    }

    /// Its status in HTTP.
    pub fn status(self) -> u16 {
        if matches!(self, Self::Late | Self::Unavailable) { 503 } else { self as u16 / 100 }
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
