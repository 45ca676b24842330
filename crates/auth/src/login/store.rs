//! What a server asks of the places outside the cluster that know users.

use std::fmt;
use std::pin::Pin;

use liftbridge_types::Timestamp;
use thiserror::Error;

use super::jws::{InvalidToken, Jws};
use super::password::Password;
use super::verifier::Verifiers;
use crate::identity::{Identity, Source};

/// The future answer of a store. It comes within a few seconds, and dropping it is safe.
pub type StoreAnswer<'a, T> = Pin<Box<dyn Future<Output = Result<T, StoreError>> + Send + 'a>>;

/// A store cannot answer or cannot be read. The text is for the server's log and has no secret.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct StoreError(pub String);

/// What a store knows about a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// Nothing. The next store is asked.
    Unknown,
    /// The caller checks the password against these.
    Verifiers(Verifiers),
    /// The store has checked the password, and it is right.
    Accepted {
        /// The user's groups.
        groups: Vec<String>,
        /// Changes with the user's password. 0 if the store does not show that.
        version: u64,
    },
    /// The store knows the name, but the password is wrong or the store needs one.
    Refused,
}

/// A file, a directory or a database with users.
pub trait UserStore: fmt::Debug + Send + Sync {
    /// The source of its users.
    fn source(&self) -> Source;

    /// Looks a user up. With SCRAM there is no password.
    fn find<'a>(&'a self, name: &'a str, password: Option<&'a Password>) -> StoreAnswer<'a, Found>;

    /// Looks up a user that has logged in before, without its password. The answer must never let a client in.
    fn find_again<'a>(&'a self, name: &'a str) -> StoreAnswer<'a, Found> {
        self.find(name, None)
    }

    /// Whether the user still has the verifiers of this [version](Verifiers::version). A store that would have to ask
    /// another machine says yes, and gets [`Self::find_again`] from time to time. Must not block.
    fn is_current(&self, _name: &str, _version: u64) -> bool {
        true
    }

    /// The [digest](Verifiers::digest) of a user's verifiers, if the store has them at hand. Must not block.
    fn digest_of(&self, _name: &str) -> Option<u64> {
        None
    }

    /// Reads the store's file again. `None` if it has none. After an error the earlier users stay. Blocks.
    fn reload(&self) -> Option<Result<(), StoreError>> {
        None
    }
}

/// An issuer of tokens outside the cluster.
pub trait TokenIssuer: fmt::Debug + Send + Sync {
    /// The client that a token names and the end of the token, or why the token is not accepted.
    fn verify<'a>(
        &'a self,
        token: &'a Jws<'a>,
        now: Timestamp,
    ) -> StoreAnswer<'a, Result<(Identity, Timestamp), InvalidToken>>;
}
