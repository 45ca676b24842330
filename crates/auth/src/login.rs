//! How a client proves its name: by a password, by SCRAM, or by a token.

mod failures;
mod jws;
mod known;
mod password;
mod scram;
mod store;
mod token;
mod verifier;

pub use failures::{FailedLogins, Mistake};
pub use jws::{InvalidToken, Jws, TOKEN_BYTES_MAX, TOKEN_ROOM_BYTES};
pub(crate) use known::FORMER_PER_NAME_MAX;
pub use known::{KnownPasswords, Validity};
pub use password::{InvalidPassword, Password};
pub use scram::{ScramClient, ScramError, ScramServer, ScramStart};
pub use store::{Found, StoreAnswer, StoreError, TokenIssuer, UserStore};
pub use token::{Claims, PublicKey, SigningKey};
pub use verifier::{
    DecoyKey, ITERATIONS, ITERATIONS_DEFAULT, InvalidVerifier, SALT_BYTES, Salt, ScramHash, Verifier, Verifiers,
    salted_verifiers,
};
