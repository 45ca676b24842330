//! A password that never appears in a log and is wiped from memory.

use std::fmt;

use thiserror::Error;
use zeroize::Zeroizing;

const PASSWORD_BYTES_MAX: usize = 1024;

/// A password. It is never empty: a directory may take an empty one for an anonymous login.
#[derive(Clone)]
pub struct Password(Zeroizing<String>);

/// The text cannot be a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("a password has 1 to {PASSWORD_BYTES_MAX} bytes, and no zero byte")]
pub struct InvalidPassword;

impl Password {
    /// The password with this text.
    ///
    /// # Errors
    /// See [`InvalidPassword`].
    pub fn new(text: &str) -> Result<Self, InvalidPassword> {
        let is_valid = (1..=PASSWORD_BYTES_MAX).contains(&text.len()) && !text.contains('\0');
        is_valid.then(|| Self(Zeroizing::new(text.to_owned()))).ok_or(InvalidPassword)
    }

    /// The text as the user has typed it.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// The password after SASLprep (RFC 4013), if that changes it and does not refuse it.
    ///
    /// New verifiers are those of the password as it is typed, because Kafka and most of its clients take it so.
    /// PostgreSQL and earlier releases made them of this form. A client tries it after a refusal.
    pub fn prepared(&self) -> Option<Self> {
        let prepared = Zeroizing::new(stringprep::saslprep(&self.0).ok()?.into_owned());
        (!prepared.is_empty() && prepared != self.0).then_some(Self(prepared))
    }
}

impl PartialEq for Password {
    fn eq(&self, other: &Self) -> bool {
        super::verifier::is_same_secret(self.0.as_bytes(), other.0.as_bytes())
    }
}

impl Eq for Password {}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}
