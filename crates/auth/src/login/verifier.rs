//! What a server stores in place of a password (RFC 5802), in the text form of PostgreSQL:
//! `SCRAM-SHA-256$<iterations>:<salt>$<StoredKey>:<ServerKey>`.

use std::fmt;
use std::num::NonZero;
use std::ops::RangeInclusive;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::{digest, hmac, pbkdf2};
use thiserror::Error;
use zeroize::Zeroizing;

use super::password::Password;

/// The allowed iteration counts. The lowest is that of RFC 7677. The highest bounds the work for one login.
pub const ITERATIONS: RangeInclusive<u32> = 4096..=200_000;
/// The iteration count that RFC 7677 suggests.
pub const ITERATIONS_DEFAULT: u32 = 15_000;
/// The length of new salts.
pub const SALT_BYTES: usize = 16;
const SALT_BYTES_MAX: usize = 64;

/// The hash function of a SCRAM mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ScramHash {
    /// `SCRAM-SHA-256`.
    Sha256,
    /// `SCRAM-SHA-512`.
    Sha512,
}

impl ScramHash {
    /// Both of them.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// The name of the mechanism.
    pub const fn mechanism(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// The hash of the mechanism with this name.
    pub fn of_mechanism(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|hash| hash.mechanism() == name)
    }

    fn algorithms(self) -> (hmac::Algorithm, pbkdf2::Algorithm) {
        match self {
            Self::Sha256 => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
            Self::Sha512 => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
        }
    }

    fn length(self) -> usize {
        self.algorithms().0.digest_algorithm().output_len()
    }

    pub(super) fn hmac(self, key: &[u8], text: &[u8]) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.algorithms().0, key), text).as_ref().to_vec()
    }

    pub(super) fn digest(self, bytes: &[u8]) -> Vec<u8> {
        digest::digest(self.algorithms().0.digest_algorithm(), bytes).as_ref().to_vec()
    }
}

/// Compares two secrets in a time that does not depend on where they differ.
pub(super) fn is_same_secret(one: &[u8], other: &[u8]) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA256, &[]);
    hmac::verify(&key, one, hmac::sign(&key, other).as_ref()).is_ok()
}

/// The verifier of a password for one hash function.
#[derive(Clone, PartialEq, Eq)]
pub struct Verifier {
    pub(super) hash: ScramHash,
    pub(super) iterations: u32,
    pub(super) salt: Vec<u8>,
    pub(super) stored_key: Vec<u8>,
    pub(super) server_key: Vec<u8>,
}

/// The text is not a verifier. The error does not repeat it, because it may be a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error(
    "expected `SCRAM-SHA-256$<iterations>:<salt>$<StoredKey>:<ServerKey>` with {} to {} iterations: \
     `liftbridge-admin users hash` makes it from a password",
    ITERATIONS.start(), ITERATIONS.end()
)]
pub struct InvalidVerifier;

impl Verifier {
    /// Derives the verifier, and the key with which a client proves the password. This takes milliseconds.
    pub(super) fn derive(
        hash: ScramHash,
        password: &Password,
        salt: &[u8],
        iterations: u32,
    ) -> (Self, Zeroizing<Vec<u8>>) {
        let iterations = iterations.clamp(*ITERATIONS.start(), *ITERATIONS.end());
        let mut salted = Zeroizing::new(vec![0; hash.length()]);
        let rounds = NonZero::new(iterations).expect("the range begins above zero");
        pbkdf2::derive(hash.algorithms().1, rounds, salt, password.expose().as_bytes(), &mut salted);
        Self::with_client_key(hash, &salted, salt, iterations)
    }

    fn with_client_key(hash: ScramHash, salted: &[u8], salt: &[u8], iterations: u32) -> (Self, Zeroizing<Vec<u8>>) {
        let client_key = Zeroizing::new(hash.hmac(salted, b"Client Key"));
        let (stored_key, server_key) = (hash.digest(&client_key), hash.hmac(salted, b"Server Key"));
        (Self { hash, iterations, salt: salt.to_vec(), stored_key, server_key }, client_key)
    }

    /// The verifier of a password that a client has salted itself, as Kafka's tools do. `None` if a length or the
    /// number of iterations is not allowed.
    pub fn of_salted(hash: ScramHash, salted: &[u8], salt: &[u8], iterations: u32) -> Option<Self> {
        let is_valid = salted.len() == hash.length()
            && (1..=SALT_BYTES_MAX).contains(&salt.len())
            && ITERATIONS.contains(&iterations);
        is_valid.then(|| Self::with_client_key(hash, salted, salt, iterations).0)
    }

    /// What a SCRAM client is told about it.
    pub(super) fn salt(&self) -> Salt {
        Salt { hash: self.hash, iterations: self.iterations, bytes: self.salt.clone() }
    }

    /// Whether a SCRAM client gets the same challenge for both.
    pub(crate) fn has_salt_of(&self, other: &Self) -> bool {
        self.salt() == other.salt()
    }

    /// The work for one guess of the password.
    pub const fn iterations(&self) -> u32 {
        self.iterations
    }

    /// Whether this is the verifier of the password, or of its [prepared](Password::prepared) form. This takes
    /// milliseconds.
    pub fn accepts(&self, password: &Password) -> bool {
        let is_of = |password: &Password| {
            let (derived, _) = Self::derive(self.hash, password, &self.salt, self.iterations);
            is_same_secret(&derived.stored_key, &self.stored_key)
        };
        is_of(password) || password.prepared().is_some_and(|prepared| is_of(&prepared))
    }

    /// The text form. It lets its reader guess the password offline, so it must not reach a log.
    pub fn expose(&self) -> String {
        let [salt, stored, server] = [&self.salt, &self.stored_key, &self.server_key].map(|it| STANDARD.encode(it));
        format!("{}${}:{salt}${stored}:{server}", self.hash.mechanism(), self.iterations)
    }
}

impl FromStr for Verifier {
    type Err = InvalidVerifier;

    fn from_str(text: &str) -> Result<Self, InvalidVerifier> {
        let parse = || {
            let (mechanism, rest) = text.split_once('$')?;
            let (derivation, keys) = rest.split_once('$')?;
            let ((iterations, salt), (stored, server)) = (derivation.split_once(':')?, keys.split_once(':')?);
            let hash = ScramHash::of_mechanism(mechanism)?;
            let key = |text| STANDARD.decode(text).ok().filter(|key| key.len() == hash.length());
            Some(Self {
                hash,
                iterations: iterations.parse().ok().filter(|count| ITERATIONS.contains(count))?,
                salt: STANDARD.decode(salt).ok().filter(|salt| (1..=SALT_BYTES_MAX).contains(&salt.len()))?,
                stored_key: key(stored)?,
                server_key: key(server)?,
            })
        };
        parse().ok_or(InvalidVerifier)
    }
}

impl fmt::Debug for Verifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}$***", self.hash.mechanism())
    }
}

/// The verifiers of one user: at least one, and at most one for each hash function.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verifiers(Vec<Verifier>);

impl Verifiers {
    /// The verifiers for both hash functions. `salt` must be random. This takes milliseconds.
    pub fn new(password: &Password, salt: &[u8; SALT_BYTES], iterations: u32) -> Self {
        salted_verifiers(password, &[], salt, iterations)
    }

    /// The verifiers that `of` gives for the hash functions. `None` if it gives none.
    pub fn of_each(of: impl Fn(ScramHash) -> Option<Verifier>) -> Option<Self> {
        let own = |hash| of(hash).filter(|verifier| verifier.hash == hash);
        Some(Self(ScramHash::ALL.into_iter().filter_map(own).collect())).filter(|it| !it.0.is_empty())
    }

    /// The verifier for a mechanism.
    pub fn get(&self, hash: ScramHash) -> Option<&Verifier> {
        self.0.iter().find(|verifier| verifier.hash == hash)
    }

    /// The verifier of the shortest hash.
    pub fn first(&self) -> &Verifier {
        &self.0[0]
    }

    /// A number that changes with the salt. So it tells nothing about the password.
    pub fn version(&self) -> u64 {
        number_of(&ScramHash::Sha256.digest(&self.first().salt))
    }

    /// A number that changes with the password, also if the salt stays. It lets its reader guess the password offline,
    /// so a client may only get its [tag](DecoyKey::tag).
    pub fn digest(&self) -> u64 {
        number_of(&ScramHash::Sha256.digest(self.expose().as_bytes()))
    }

    /// The text forms with a blank between them. See [`Verifier::expose`].
    pub fn expose(&self) -> String {
        self.0.iter().map(Verifier::expose).collect::<Vec<_>>().join(" ")
    }
}

/// The first 48 bits of a hash, which every reader of JSON keeps exactly.
fn number_of(hash: &[u8]) -> u64 {
    hash.iter().take(6).fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// What a SCRAM client needs, beside its password, to compute a proof. It is no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Salt {
    /// The mechanism.
    pub hash: ScramHash,
    /// The work for one guess of the password.
    pub iterations: u32,
    /// The salt itself.
    pub bytes: Vec<u8>,
}

/// Like [`Verifiers::new`], but a mechanism that has a salt in `kept` takes that one, with its iterations.
pub fn salted_verifiers(password: &Password, kept: &[Salt], seed: &[u8; SALT_BYTES], iterations: u32) -> Verifiers {
    let derive = |hash| match kept.iter().find(|salt| salt.hash == hash) {
        Some(salt) => Verifier::derive(hash, password, &salt.bytes, salt.iterations).0,
        None => Verifier::derive(hash, password, &salt_for(hash, seed), iterations).0,
    };
    Verifiers(ScramHash::ALL.map(derive).into())
}

/// Each mechanism has its own salt. Otherwise equal salts would tell a real user from a decoy.
fn salt_for(hash: ScramHash, seed: &[u8]) -> Vec<u8> {
    hash.digest(seed)[..SALT_BYTES].to_vec()
}

impl FromStr for Verifiers {
    type Err = InvalidVerifier;

    fn from_str(text: &str) -> Result<Self, InvalidVerifier> {
        let mut verifiers =
            text.split_ascii_whitespace().take(3).map(str::parse).collect::<Result<Vec<Verifier>, _>>()?;
        verifiers.sort_by_key(|verifier| verifier.hash);
        let is_valid = !verifiers.is_empty() && verifiers.is_sorted_by(|one, next| one.hash < next.hash);
        is_valid.then_some(Self(verifiers)).ok_or(InvalidVerifier)
    }
}

/// Makes verifiers for users that do not exist, so that a login does not show which users do.
#[derive(Clone, PartialEq, Eq)]
pub struct DecoyKey(pub [u8; 32]);

impl DecoyKey {
    /// Stands for a [digest](Verifiers::digest) in a token. Without this key, it tells nothing about the password.
    pub fn tag(&self, digest: u64) -> u64 {
        // No name has the byte 0xff, so a tag shares nothing with the salt of a decoy.
        number_of(&ScramHash::Sha256.hmac(&self.0, &[&[0xff][..], &digest.to_be_bytes()].concat()))
    }

    /// A verifier that accepts no password. A name always gets the same salt.
    pub fn verifier(&self, name: &str, hash: ScramHash, iterations: u32) -> Verifier {
        let salt = salt_for(hash, &hash.hmac(&self.0, name.as_bytes()));
        Verifier { hash, iterations, salt, stored_key: vec![0; hash.length()], server_key: vec![0; hash.length()] }
    }
}

impl fmt::Debug for DecoyKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verifiers_accept_only_their_password_also_after_their_text_form() {
        let made = Verifiers::new(&Password::new("IX").unwrap(), &[7; SALT_BYTES], 4096);
        let read: Verifiers = made.expose().parse().unwrap();
        assert_eq!(read, made);
        for verifier in ScramHash::ALL.map(|hash| read.get(hash).unwrap()) {
            assert!(verifier.accepts(&Password::new("\u{2168}").unwrap()), "SASLprep gives `IX`");
            assert!(!verifier.accepts(&Password::new("ix").unwrap()));
        }
        assert_eq!(format!("{read:?}"), "Verifiers([SCRAM-SHA-256$***, SCRAM-SHA-512$***])");
    }

    #[test]
    fn a_verifier_is_that_of_the_typed_bytes_as_in_kafka() {
        for text in ["80m\u{b2}", "a\u{a0}b", "\u{ff21}", "e\u{301}", "I\u{ad}X"] {
            let password = Password::new(text).unwrap();
            for verifier in Verifiers::new(&password, &[7; SALT_BYTES], 4096).0 {
                let Verifier { hash, salt, stored_key, .. } = &verifier;
                let mut salted = vec![0; hash.length()];
                pbkdf2::derive(hash.algorithms().1, NonZero::new(4096).unwrap(), salt, text.as_bytes(), &mut salted);
                assert_eq!(hash.digest(&hash.hmac(&salted, b"Client Key")), *stored_key, "{text}");
                assert!(verifier.accepts(&password));
            }
        }
    }

    #[test]
    fn other_texts_are_refused() {
        let one = Verifiers::new(&Password::new("a").unwrap(), &[7; SALT_BYTES], 4096).first().expose();
        let others =
            ["", "$2y$05$abc", &format!("{one} {one}"), &one.replace("$4096", "$1"), &one.replace("256", "512")];
        assert!(others.iter().all(|text| text.parse::<Verifiers>().is_err()));
        assert!((0..one.len()).all(|end| one[..end].parse::<Verifiers>().is_err()));
    }
}
