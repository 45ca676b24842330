//! The tokens that servers give to clients after a login. Every server of the cluster can check them.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use liftbridge_types::Timestamp;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use serde::{Deserialize, Serialize};

use super::jws::{InvalidToken, Jws};
use crate::identity::{Identity, Source};
use crate::state::AccessState;

/// `typ` in the header. It tells our tokens from those of an issuer.
const KIND: &str = "liftbridge+jwt";
/// A release that knows no tables ignores unknown claims, so only another `typ` keeps it from taking this for a login.
const TABLE_KIND: &str = "liftbridge-table+jwt";
const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// The public half of a [`SigningKey`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PublicKey(pub [u8; 32]);

impl PublicKey {
    fn id(&self) -> String {
        URL_SAFE_NO_PAD.encode(&self.0[..12])
    }
}

/// The Ed25519 key with which a server signs tokens.
pub struct SigningKey(Ed25519KeyPair);

/// What a token says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claims {
    /// The client that has logged in.
    pub identity: Identity,
    /// The version of its password in its store. The token ends when that changes.
    pub user_version: u64,
    /// For a user in a file, whose version stays if its salt does: the [tag](crate::DecoyKey::tag) of its password.
    pub password_tag: Option<u64>,
    /// The token's name in the audit log.
    pub id: String,
    /// The end of the token. It is cut to whole seconds.
    pub expires_at: Timestamp,
    /// If set, the token opens only the files of the table with this id.
    pub table: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Payload {
    iss: String,
    sub: String,
    by: String,
    groups: Vec<String>,
    ver: u64,
    /// Servers of release 0.1.3 neither write nor read it.
    #[serde(skip_serializing_if = "Option::is_none")]
    tag: Option<u64>,
    jti: String,
    exp: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    tbl: Option<String>,
}

impl SigningKey {
    /// The key that follows from these random bytes.
    pub fn new(seed: &[u8; 32]) -> Self {
        Self(Ed25519KeyPair::from_seed_unchecked(seed).expect("any 32 bytes are a seed"))
    }

    /// The half that the other servers get.
    pub fn public(&self) -> PublicKey {
        PublicKey(self.0.public_key().as_ref().try_into().expect("the key has 32 bytes"))
    }

    /// A token for the cluster with this id.
    pub fn sign(&self, cluster_id: &str, claims: &Claims) -> String {
        let payload = Payload {
            iss: cluster_id.to_owned(),
            sub: claims.identity.name.to_string(),
            by: claims.identity.source.name().to_owned(),
            groups: claims.identity.groups.to_vec(),
            ver: claims.user_version,
            tag: claims.password_tag,
            jti: claims.id.clone(),
            exp: claims.expires_at.as_nanos() / NANOS_PER_SECOND,
            tbl: claims.table.clone(),
        };
        let kind = if claims.table.is_some() { TABLE_KIND } else { KIND };
        let header = format!(r#"{{"alg":"EdDSA","typ":"{kind}","kid":"{}"}}"#, self.public().id());
        let payload = serde_json::to_vec(&payload).expect("texts and numbers are always JSON");
        let signed = format!("{}.{}", URL_SAFE_NO_PAD.encode(header), URL_SAFE_NO_PAD.encode(payload));
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(self.0.sign(signed.as_bytes())))
    }
}

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SigningKey").field(&self.public().id()).finish()
    }
}

impl Jws<'_> {
    /// Whether the token says that it is from a Liftbridge server.
    pub fn is_own(&self) -> bool {
        matches!(self.kind.as_deref(), Some(KIND | TABLE_KIND))
    }

    /// What the token says, if a server of this cluster has signed it and it has not expired.
    ///
    /// # Errors
    /// With the reason why not.
    pub fn own_claims(&self, state: &AccessState, cluster_id: &str, now: Timestamp) -> Result<Claims, InvalidToken> {
        let key = state.token_keys.iter().find(|key| self.key_id.as_ref() == Some(&key.key.id()));
        let key = key.ok_or(InvalidToken::UNKNOWN_KEY)?;
        UnparsedPublicKey::new(&ED25519, key.key.0)
            .verify(self.signed, &self.signature)
            .map_err(|_| InvalidToken::SIGNATURE)?;
        let payload: Payload = serde_json::from_slice(&self.payload).map_err(|_| InvalidToken::MALFORMED)?;
        let source = Source::named(&payload.by).filter(|_| payload.iss == cluster_id).ok_or(InvalidToken::MALFORMED)?;
        let expires_at = Timestamp::from_nanos(payload.exp.saturating_mul(NANOS_PER_SECOND));
        if expires_at <= now || key.until.is_some_and(|until| until <= now) {
            return Err(InvalidToken::EXPIRED);
        }
        let identity = Identity { source, name: payload.sub.into(), groups: payload.groups.into() };
        Ok(Claims {
            identity,
            user_version: payload.ver,
            password_tag: payload.tag,
            id: payload.jti,
            expires_at,
            table: payload.tbl,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;
    use crate::TokenKey;

    #[test]
    fn a_token_counts_only_unchanged_in_its_cluster_and_in_its_time() {
        let (key, expires_at) = (SigningKey::new(&[1; 32]), Timestamp::from_nanos(60 * NANOS_PER_SECOND));
        let known = TokenKey { server: "a".into(), key: key.public(), lifetime: Duration::from_secs(60), until: None };
        let state = AccessState { token_keys: Arc::new(vec![known]), ..AccessState::default() };
        let identity = Identity { groups: ["staff".to_owned()].into(), ..Identity::new(Source::Ldap, "ada") };
        let claims =
            Claims { identity, user_version: 7, password_tag: Some(8), id: "t1".to_owned(), expires_at, table: None };
        let check = |token: &str, cluster, now| Jws::split(token)?.own_claims(&state, cluster, now);
        let token = key.sign("c", &claims);
        assert_eq!(check(&token, "c", Timestamp::EPOCH), Ok(claims.clone()));
        let of_table = Claims { table: Some("t".to_owned()), ..claims.clone() };
        assert_eq!(check(&key.sign("c", &of_table), "c", Timestamp::EPOCH), Ok(of_table.clone()));
        assert_eq!(Jws::split(&key.sign("c", &of_table)).unwrap().kind.as_deref(), Some(TABLE_KIND));
        assert_eq!(check(&token, "c", expires_at), Err(InvalidToken::EXPIRED));
        assert_eq!(check(&token, "d", Timestamp::EPOCH), Err(InvalidToken::MALFORMED));
        let foreign = SigningKey::new(&[2; 32]).sign("c", &claims);
        assert_eq!(check(&foreign, "c", Timestamp::EPOCH), Err(InvalidToken::UNKNOWN_KEY));
        for at in (0..token.len()).step_by(7) {
            let mut changed = token.clone();
            changed.replace_range(at..=at, if &token[at..=at] == "A" { "Q" } else { "A" });
            assert!(
                check(&changed, "c", Timestamp::EPOCH).is_err() && check(&token[..at], "c", Timestamp::EPOCH).is_err()
            );
        }
    }
}
