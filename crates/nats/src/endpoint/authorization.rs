//! Users and tokens: decides which clients may connect, and under which identity.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use ring::hmac;

use crate::endpoint::permissions::Permissions;

/// The prefix of every digest input. Digests never leave this process.
const PURPOSE: &[u8] = b"liftbridge nats secret";

/// A password or token. It is kept as a digest and never shown. Comparing it takes the same time whatever is wrong.
#[derive(Clone)]
pub struct EndpointSecret(hmac::Tag);

impl EndpointSecret {
    /// The secret with this text.
    pub fn new(text: &str) -> Self {
        Self(hmac::sign(&key(), text.as_bytes()))
    }
}

fn key() -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, PURPOSE)
}

impl fmt::Debug for EndpointSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

impl PartialEq for EndpointSecret {
    /// Compares digests of the digests, so that the time it takes tells nothing about either secret.
    fn eq(&self, other: &Self) -> bool {
        let given = hmac::sign(&key(), other.0.as_ref());
        hmac::verify(&key(), self.0.as_ref(), given.as_ref()).is_ok()
    }
}

impl Eq for EndpointSecret {}

/// Which clients may connect.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Authorization {
    /// All clients. The gate checks the credentials of those that send any.
    #[default]
    Open,
    /// Clients that the gate knows by a name.
    Cluster,
    /// Clients that know this token.
    Token(EndpointSecret),
    /// These users, by name.
    Users(BTreeMap<String, EndpointUser>),
}

/// A user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointUser {
    /// The password.
    pub password: EndpointSecret,
    /// What the user may do.
    pub permissions: Arc<Permissions>,
}

/// What a client has shown to be admitted. It is kept while the client is connected, because the configured users
/// and tokens may change.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientCredentials {
    user: Option<Box<str>>,
    /// The password of `user`.
    password: Option<EndpointSecret>,
    token: Option<EndpointSecret>,
}

/// What the endpoint's configuration makes of a client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Admission {
    /// Its name among the endpoint's own users.
    pub(crate) user: Option<Box<str>>,
    pub(crate) permissions: Arc<Permissions>,
}

impl ClientCredentials {
    /// A missing password counts as an empty one.
    pub(crate) fn new(user: Option<&str>, password: Option<&str>, token: Option<&str>) -> Self {
        let password = user.map(|_| EndpointSecret::new(password.unwrap_or_default()));
        Self { user: user.map(Box::from), password, token: token.map(EndpointSecret::new) }
    }
}

impl Authorization {
    /// Whether clients have to show a password or token.
    pub(crate) fn is_required(&self) -> bool {
        *self != Self::Open
    }

    /// Whether the gate checks passwords and tokens. Otherwise the endpoint has its own.
    pub(crate) fn is_left_to_gate(&self) -> bool {
        matches!(self, Self::Open | Self::Cluster)
    }

    /// What a client that has shown this is admitted as, if the gate agrees. `None` = it is not admitted.
    pub(crate) fn admit(&self, shown: &ClientCredentials) -> Option<Admission> {
        let is_known = match self {
            Self::Open | Self::Cluster => true,
            Self::Token(token) => match (&shown.token, &shown.user) {
                (Some(given), _) => given == token,
                // Some clients can only send a token in the field for the user.
                (None, Some(given)) => EndpointSecret::new(given) == *token,
                (None, None) => false,
            },
            Self::Users(users) => {
                let user = users.get(shown.user.as_deref()?)?;
                let admission = || Admission { user: shown.user.clone(), permissions: Arc::clone(&user.permissions) };
                return (Some(&user.password) == shown.password.as_ref()).then(admission);
            }
        };
        is_known.then(Admission::default)
    }

    /// The name for the audit log of a client that is not admitted. Only a known name is returned, because another
    /// one may be a token or a mistyped password.
    pub(crate) fn known_name<'a>(&self, shown: &'a ClientCredentials) -> Option<&'a str> {
        shown.user.as_deref().filter(|name| matches!(self, Self::Users(users) if users.contains_key(*name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::endpoint::testing::users;

    #[test]
    fn only_clients_that_know_the_secret_are_let_in() {
        let shown = ClientCredentials::new;
        let admits = |authorization: &Authorization, shown| authorization.admit(&shown).is_some();
        let users = users([("ada", "right")]);
        let ada = users.admit(&shown(Some("ada"), Some("right"), None));
        assert_eq!(ada.and_then(|ada| ada.user), Some("ada".into()));
        for wrong in [
            shown(None, None, None),
            shown(Some("ada"), None, None),
            shown(Some("ada"), Some("wrong"), None),
            shown(Some("bob"), Some("right"), None),
            shown(None, None, Some("right")),
        ] {
            assert!(!admits(&users, wrong.clone()), "{wrong:?}");
        }
        let token = Authorization::Token(EndpointSecret::new("right"));
        for right in [shown(None, None, Some("right")), shown(Some("right"), None, None)] {
            assert_eq!(token.admit(&right), Some(Admission::default()));
        }
        assert!(!admits(&token, shown(None, None, Some("wrong"))) && !admits(&token, shown(None, None, None)));
        assert!(admits(&Authorization::Open, shown(None, None, None)));
    }

    #[test]
    fn secrets_are_not_shown() {
        assert_eq!(format!("{:?}", Authorization::Token(EndpointSecret::new("hidden"))), "Token(***)");
    }
}
