//! Splits a signed token (RFC 7515, compact form) into its parts.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Deserialize;
use serde::de::IgnoredAny;
use thiserror::Error;

/// The longest token. 256 groups with ids of 36 characters take 13 KiB of it.
pub const TOKEN_BYTES_MAX: usize = 32 * 1024;
/// The room that each listener gives to the headers or the line with a token. A token that is somewhat too long still
/// arrives, so that the client is told the reason.
pub const TOKEN_ROOM_BYTES: usize = 48 * 1024;

/// Why a token is not accepted. The text has nothing from the token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct InvalidToken(pub &'static str);

impl InvalidToken {
    /// It does not have the form of a token.
    pub const MALFORMED: Self = Self("the token is malformed");
    /// It has more than [`TOKEN_BYTES_MAX`].
    pub const TOO_LONG: Self =
        Self("the token is too long: the limit is 32 KiB. Let its issuer put fewer groups or claims into it");
    /// Its issuer has left out the groups. A rule that denies one of them would not apply.
    pub const GROUPS_LEFT_OUT: Self = Self(
        "the issuer has left the groups out of the token, as it does for a user with too many. Let it send only the \
         groups that are assigned to the application, or use app roles and set `auth.oidc.groups` to `roles`",
    );
    /// Its signature does not fit.
    pub const SIGNATURE: Self = Self("the token's signature is wrong");
    /// Its time is over.
    pub const EXPIRED: Self = Self("the token has expired");
    /// Its key is not known.
    pub const UNKNOWN_KEY: Self = Self("the token's key is not known");
}

/// A token whose signature is not checked yet.
pub struct Jws<'a> {
    /// `alg` of the header.
    pub algorithm: String,
    /// `kid` of the header.
    pub key_id: Option<String>,
    /// `typ` of the header.
    pub kind: Option<String>,
    /// The bytes that the signature is for.
    pub signed: &'a [u8],
    /// The claims, as JSON.
    pub payload: Vec<u8>,
    /// The signature.
    pub signature: Vec<u8>,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    typ: Option<String>,
    jku: Option<IgnoredAny>,
    x5u: Option<IgnoredAny>,
    crit: Option<IgnoredAny>,
}

impl<'a> Jws<'a> {
    /// Splits a token.
    ///
    /// # Errors
    /// When it is malformed or too long, needs an extension, or says where to fetch its key.
    pub fn split(token: &'a str) -> Result<Self, InvalidToken> {
        if token.len() > TOKEN_BYTES_MAX {
            return Err(InvalidToken::TOO_LONG);
        }
        let (signed, signature) = token.rsplit_once('.').ok_or(InvalidToken::MALFORMED)?;
        let (header, payload) = signed.split_once('.').ok_or(InvalidToken::MALFORMED)?;
        let decode = |part| URL_SAFE_NO_PAD.decode(part).map_err(|_| InvalidToken::MALFORMED);
        let header: Header = serde_json::from_slice(&decode(header)?).map_err(|_| InvalidToken::MALFORMED)?;
        if header.jku.or(header.x5u).or(header.crit).is_some() {
            return Err(InvalidToken("the token has `jku`, `x5u` or `crit`"));
        }
        let Header { alg: algorithm, kid: key_id, typ: kind, .. } = header;
        Ok(Self {
            algorithm,
            key_id,
            kind,
            signed: signed.as_bytes(),
            payload: decode(payload)?,
            signature: decode(signature)?,
        })
    }
}
