//! The public keys of an issuer (RFC 7517), and the signatures that they check.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use liftbridge_auth::{InvalidToken, Jws};
use ring::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::Value;

/// A token without a key id is checked against each key.
const KEYS_MAX: usize = 64;

/// How a token is signed. `none` and HMAC are missing on purpose: with them, any client could sign.
pub(super) enum Algorithm {
    Rsa(&'static RsaParameters),
    Curve(&'static str, &'static dyn VerificationAlgorithm),
}

impl Algorithm {
    pub(super) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "RS256" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA256),
            "PS384" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA384),
            "PS512" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA512),
            "ES256" => Self::Curve("P-256", &signature::ECDSA_P256_SHA256_FIXED),
            "ES384" => Self::Curve("P-384", &signature::ECDSA_P384_SHA384_FIXED),
            "EdDSA" | "Ed25519" => Self::Curve("Ed25519", &signature::ED25519),
            _ => return None,
        })
    }
}

#[derive(Debug)]
pub(super) struct Keys(Vec<Key>);

#[derive(Debug)]
struct Key {
    id: Option<String>,
    /// The only algorithm that the key is for.
    algorithm: Option<String>,
    public: Public,
}

#[derive(Debug)]
enum Public {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    Curve { name: String, point: Vec<u8> },
}

impl Keys {
    /// Keys for encryption and keys of unknown types are left out. An empty set is valid: it ends all tokens.
    pub(super) fn new(document: &Value) -> Result<Self, String> {
        let listed = document["keys"].as_array().ok_or("the document at `jwks_uri` has no list `keys`")?;
        let keys: Vec<Key> = listed.iter().filter_map(Key::new).collect();
        if keys.len() > KEYS_MAX { Err(format!("it has more than {KEYS_MAX} keys")) } else { Ok(Self(keys)) }
    }

    pub(super) fn check(&self, token: &Jws, algorithm: &Algorithm) -> Result<(), InvalidToken> {
        let is_named = |key: &&Key| token.key_id.is_none() || key.id == token.key_id;
        let mut named = self.0.iter().filter(is_named).peekable();
        named.peek().ok_or(InvalidToken::UNKNOWN_KEY)?;
        named.any(|key| key.has_signed(token, algorithm)).then_some(()).ok_or(InvalidToken::SIGNATURE)
    }
}

impl Key {
    fn new(key: &Value) -> Option<Self> {
        let text = |field: &str| key[field].as_str().map(str::to_owned);
        let bytes = |field: &str| URL_SAFE_NO_PAD.decode(key[field].as_str()?.trim_end_matches('=')).ok();
        // Some issuers write a zero before a number, which `ring` refuses.
        let number = |field| Some(bytes(field)?.into_iter().skip_while(|byte| *byte == 0).collect());
        let public = match key["kty"].as_str()? {
            "RSA" => Public::Rsa(RsaPublicKeyComponents { n: number("n")?, e: number("e")? }),
            // 4 begins an uncompressed point.
            "EC" => Public::Curve { name: text("crv")?, point: [vec![4], bytes("x")?, bytes("y")?].concat() },
            "OKP" => Public::Curve { name: text("crv")?, point: bytes("x")? },
            _ => return None,
        };
        text("use").is_none_or(|usage| usage == "sig").then(|| Self { id: text("kid"), algorithm: text("alg"), public })
    }

    fn has_signed(&self, token: &Jws, algorithm: &Algorithm) -> bool {
        let (signed, signature) = (token.signed, &token.signature);
        self.algorithm.as_ref().is_none_or(|only| *only == token.algorithm)
            && match (&self.public, algorithm) {
                (Public::Rsa(key), Algorithm::Rsa(parameters)) => key.verify(parameters, signed, signature).is_ok(),
                (Public::Curve { name, point }, Algorithm::Curve(curve, algorithm)) => {
                    name == curve && UnparsedPublicKey::new(*algorithm, point).verify(signed, signature).is_ok()
                }
                _ => false,
            }
    }
}
