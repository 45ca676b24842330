//! Both sides of SCRAM (RFC 5802, RFC 7677), without channel binding.
//!
//! ```text
//! client: n,,n=<user>,r=<its nonce>
//! server: r=<both nonces>,s=<salt>,i=<iterations>
//! client: c=<base64 of `n,,`>,r=<both nonces>,p=<proof>
//! server: v=<signature>
//! ```

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use thiserror::Error;

use super::password::Password;
use super::verifier::{ITERATIONS, ScramHash, Verifier, is_same_secret};

const MESSAGE_BYTES_MAX: usize = 4096;

/// Why an exchange has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ScramError {
    /// A message does not follow the RFC.
    #[error("the SCRAM message is malformed")]
    Malformed,
    /// The client wants channel binding, an extension, or to act as another user.
    #[error("the SCRAM message asks for channel binding, an extension or another user, which are not offered")]
    Unsupported,
    /// A message belongs to another exchange.
    #[error("the SCRAM message has another nonce or header than the one before")]
    OtherExchange,
    /// The other side does not know the password.
    #[error("the SCRAM proof is wrong")]
    WrongProof,
}

/// A client's first message. The server looks its user up next.
#[derive(Debug)]
pub struct ScramStart {
    user: String,
    header: String,
    bare: String,
    nonce: String,
}

impl ScramStart {
    /// Reads the message.
    ///
    /// # Errors
    /// When it is malformed or asks for what is not offered.
    pub fn read(message: &[u8]) -> Result<Self, ScramError> {
        let text = text_of(message)?;
        let [binding, acts_as, bare] = text.splitn(3, ',').collect::<Vec<_>>()[..] else {
            return Err(ScramError::Malformed);
        };
        if binding.starts_with("p=") || bare.starts_with("m=") {
            return Err(ScramError::Unsupported);
        }
        let [user, nonce] =
            attributes(bare, ["n=", "r="]).filter(|_| matches!(binding, "n" | "y")).ok_or(ScramError::Malformed)?;
        if !acts_as.is_empty() && acts_as.strip_prefix("a=") != Some(user) {
            return Err(ScramError::Unsupported);
        }
        if user.split('=').skip(1).any(|escape| !escape.starts_with("2C") && !escape.starts_with("3D")) {
            return Err(ScramError::Malformed);
        }
        let (user, header) = (user.replace("=2C", ",").replace("=3D", "="), format!("{binding},{acts_as},"));
        Ok(Self { user, header, bare: bare.to_owned(), nonce: nonce.to_owned() })
    }

    /// The name that the client claims.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// The server's first message. `nonce` must be random, printable and without a comma.
    pub fn challenge(self, verifier: Verifier, nonce: &str) -> (ScramServer, String) {
        let (client_nonce, nonce) = (self.nonce.clone(), self.nonce + nonce);
        let message = format!("r={nonce},s={},i={}", STANDARD.encode(&verifier.salt), verifier.iterations);
        let auth_message = format!("{},{message}", self.bare);
        (ScramServer { verifier, header: self.header, client_nonce, nonce, auth_message }, message)
    }
}

/// A server that waits for the client's proof.
#[derive(Debug)]
pub struct ScramServer {
    pub(super) verifier: Verifier,
    header: String,
    client_nonce: String,
    /// The client's nonce and the server's.
    nonce: String,
    /// The first two messages.
    auth_message: String,
}

impl ScramServer {
    /// Checks the client's last message. Returns the server's last one.
    ///
    /// # Errors
    /// When the client has not proved the password.
    pub fn finish(self, message: &[u8]) -> Result<String, ScramError> {
        let proof = self.read_proof(message)?;
        proof.is_of(&self.verifier).then(|| proof.answer(&self.verifier)).ok_or(ScramError::WrongProof)
    }

    pub(super) fn read_proof(&self, message: &[u8]) -> Result<Proof, ScramError> {
        let (signed, proof) = text_of(message)?.rsplit_once(",p=").ok_or(ScramError::Malformed)?;
        let [header, nonce] = attributes(signed, ["c=", "r="]).ok_or(ScramError::Malformed)?;
        // librdkafka before 2.6.1 puts its own nonce in front once more. The proof still covers the server's nonce.
        let is_ours = nonce.strip_suffix(&self.nonce).is_some_and(|rest| rest.is_empty() || rest == self.client_nonce);
        if !is_ours || header != STANDARD.encode(&self.header) {
            return Err(ScramError::OtherExchange);
        }
        let length = self.verifier.stored_key.len();
        let bytes = STANDARD.decode(proof).ok().filter(|it| it.len() == length).ok_or(ScramError::Malformed)?;
        Ok(Proof { bytes, auth_message: format!("{},{signed}", self.auth_message) })
    }
}

/// A client's proof, which is not checked yet.
pub(super) struct Proof {
    bytes: Vec<u8>,
    auth_message: String,
}

impl Proof {
    /// Whether the client knows the password of this verifier.
    pub(super) fn is_of(&self, Verifier { hash, stored_key, .. }: &Verifier) -> bool {
        let client_key = xor(&self.bytes, &hash.hmac(stored_key, self.auth_message.as_bytes()));
        is_same_secret(&hash.digest(&client_key), stored_key)
    }

    /// The server's last message.
    pub(super) fn answer(&self, Verifier { hash, server_key, .. }: &Verifier) -> String {
        format!("v={}", STANDARD.encode(hash.hmac(server_key, self.auth_message.as_bytes())))
    }
}

/// A client's side of an exchange.
#[derive(Debug)]
pub struct ScramClient {
    hash: ScramHash,
    bare: String,
    nonce: String,
    /// The last message of a server that knows the verifier.
    expected: Option<String>,
}

impl ScramClient {
    /// Begins an exchange, and returns the first message. `nonce` must be random, printable and without a comma.
    pub fn begin(hash: ScramHash, user: &str, nonce: &str) -> (Self, String) {
        let bare = format!("n={},r={nonce}", user.replace('=', "=3D").replace(',', "=2C"));
        let message = format!("n,,{bare}");
        (Self { hash, bare, nonce: nonce.to_owned(), expected: None }, message)
    }

    /// Answers the server's first message. This takes milliseconds.
    ///
    /// # Errors
    /// When that message is malformed, or belongs to another exchange.
    pub fn prove(&mut self, password: &Password, challenge: &[u8]) -> Result<String, ScramError> {
        let challenge = text_of(challenge)?;
        let [nonce, salt, iterations] = attributes(challenge, ["r=", "s=", "i="]).ok_or(ScramError::Malformed)?;
        if nonce.strip_prefix(&self.nonce).is_none_or(str::is_empty) {
            return Err(ScramError::OtherExchange);
        }
        let salt = STANDARD.decode(salt).map_err(|_| ScramError::Malformed)?;
        let iterations =
            iterations.parse().ok().filter(|count| ITERATIONS.contains(count)).ok_or(ScramError::Malformed)?;
        let (verifier, client_key) = Verifier::derive(self.hash, password, &salt, iterations);
        let signed = format!("c=biws,r={nonce}");
        let auth_message = format!("{},{challenge},{signed}", self.bare);
        self.expected =
            Some(format!("v={}", STANDARD.encode(self.hash.hmac(&verifier.server_key, auth_message.as_bytes()))));
        let proof = xor(&client_key, &self.hash.hmac(&verifier.stored_key, auth_message.as_bytes()));
        Ok(format!("{signed},p={}", STANDARD.encode(proof)))
    }

    /// Checks the server's last message.
    ///
    /// # Errors
    /// When the server has not proved that it knows the verifier.
    pub fn finish(self, message: &[u8]) -> Result<(), ScramError> {
        self.expected
            .filter(|expected| is_same_secret(expected.as_bytes(), message))
            .map(drop)
            .ok_or(ScramError::WrongProof)
    }
}

fn text_of(message: &[u8]) -> Result<&str, ScramError> {
    let text = std::str::from_utf8(message).ok();
    text.filter(|text| text.len() <= MESSAGE_BYTES_MAX && !text.contains('\0')).ok_or(ScramError::Malformed)
}

/// The values of the first attributes, which must have these names. The RFC says to ignore further ones.
fn attributes<'a, const N: usize>(text: &'a str, names: [&str; N]) -> Option<[&'a str; N]> {
    let value = |(attribute, name): (&'a str, &str)| attribute.strip_prefix(name).filter(|value| !value.is_empty());
    text.split(',').zip(names).map(value).collect::<Option<Vec<_>>>()?.try_into().ok()
}

fn xor(one: &[u8], other: &[u8]) -> Vec<u8> {
    one.iter().zip(other).map(|(one, other)| one ^ other).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::DecoyKey;

    // The example of RFC 7677.
    const FIRST: &str = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
    const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    const LAST: &str =
        "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";

    fn verifier() -> Verifier {
        let salt = STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        Verifier::derive(ScramHash::Sha256, &Password::new("pencil").unwrap(), &salt, 4096).0
    }

    fn serve(verifier: Verifier, first: &str, nonce: &str, last: &str) -> Result<String, ScramError> {
        ScramStart::read(first.as_bytes())?.challenge(verifier, nonce).0.finish(last.as_bytes())
    }

    #[test]
    fn both_sides_say_what_the_rfc_says() {
        let (mut client, first) = ScramClient::begin(ScramHash::Sha256, "user", "rOprNGfwEbeRWgbNEkqO");
        let (server, challenge) = ScramStart::read(first.as_bytes()).unwrap().challenge(verifier(), SERVER_NONCE);
        let last = client.prove(&Password::new("pencil").unwrap(), challenge.as_bytes()).unwrap();
        assert_eq!([first, last], [FIRST, LAST]);
        let signature = server.finish(LAST.as_bytes()).unwrap();
        assert_eq!(signature, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
        assert_eq!(client.finish(signature.as_bytes()), Ok(()));
    }

    #[test]
    fn a_proof_counts_only_whole_and_in_its_own_exchange() {
        let verifier = verifier();
        let served = |first: &str, nonce, last: &str| serve(verifier.clone(), first, nonce, last);
        assert_eq!(served(FIRST, "another", LAST), Err(ScramError::OtherExchange));
        assert_eq!(served(&FIRST.replacen('n', "y", 1), SERVER_NONCE, LAST), Err(ScramError::OtherExchange));
        assert_eq!(served(FIRST, SERVER_NONCE, &LAST.replace("p=d", "p=e")), Err(ScramError::WrongProof));
        let with_prefix = |prefix| served(FIRST, SERVER_NONCE, &LAST.replace(",r=", &format!(",r={prefix}")));
        assert_eq!(with_prefix("rOprNGfwEbeRWgbNEkqO"), Err(ScramError::WrongProof), "librdkafka's nonce passes");
        assert_eq!(with_prefix("r"), Err(ScramError::OtherExchange));
        assert!((0..LAST.len()).all(|end| served(FIRST, SERVER_NONCE, &LAST[..end]).is_err()));
        let decoy = DecoyKey([1; 32]).verifier("user", ScramHash::Sha256, 4096);
        assert_eq!(serve(decoy, FIRST, SERVER_NONCE, LAST), Err(ScramError::WrongProof));
    }

    #[test]
    fn names_are_escaped_and_what_is_not_offered_is_refused() {
        let user = |first: &str| ScramStart::read(first.as_bytes()).map(|start| start.user);
        assert_eq!(user(&ScramClient::begin(ScramHash::Sha256, "a,=2C", "r").1).unwrap(), "a,=2C");
        assert_eq!(user("n,a=ada,n=ada,r=x").unwrap(), "ada");
        assert_eq!(user("n,,n=a=41,r=x"), Err(ScramError::Malformed));
        for first in ["p=tls-exporter,,n=ada,r=x", "n,a=root,n=ada,r=x", "n,,m=x,n=ada,r=x"] {
            assert_eq!(user(first), Err(ScramError::Unsupported));
        }
    }

    proptest! {
        #[test]
        fn no_messages_log_in_without_the_password(first in "[ny],,(n=|r=|,|.){0,8}", last in "(c=biws|,r=|,p=|.){0,8}") {
            let decoy = DecoyKey([1; 32]).verifier("user", ScramHash::Sha512, 4096);
            prop_assert!(serve(decoy, &first, "x", &last).is_err());
        }
    }
}
