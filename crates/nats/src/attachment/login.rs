//! The login at a NATS server: what this server tells about itself, and how it proves its identity.

use async_nats::Auth;
use data_encoding::BASE64URL_NOPAD;
use nkeys::KeyPair;
use serde::Serialize;

use super::AttachError;
use super::config::Credentials;
use super::credentials;

/// The identity of this server for NATS servers.
pub(super) struct Login {
    name: String,
    credentials: Credentials,
}

/// The options of CONNECT, the answer to a server's greeting.
#[derive(Default, Serialize)]
struct Connect<'a> {
    verbose: bool,
    pedantic: bool,
    tls_required: bool,
    name: &'a str,
    lang: &'static str,
    version: &'static str,
    /// 1 = the client accepts new INFO lines after the first one.
    protocol: u8,
    echo: bool,
    headers: bool,
    no_responders: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pass: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    auth_token: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    nkey: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    jwt: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sig: Option<String>,
}

impl Login {
    /// A login with the client name `name`. Fails if the files with credentials cannot be read.
    pub(super) fn new(name: String, credentials: Credentials) -> Result<Self, AttachError> {
        auth(&credentials, b"")?;
        Ok(Self { name, credentials })
    }

    /// The CONNECT line for a server that has asked for a signature of `nonce`.
    pub(super) fn line(&self, nonce: &str, is_encrypted: bool) -> Result<String, AttachError> {
        let Auth { username, password, token, nkey, jwt, signature, .. } = auth(&self.credentials, nonce.as_bytes())?;
        let connect = Connect {
            tls_required: is_encrypted,
            name: &self.name,
            lang: "rust",
            version: env!("CARGO_PKG_VERSION"),
            protocol: 1,
            echo: true,
            headers: true,
            user: username,
            pass: password,
            auth_token: token,
            nkey,
            jwt,
            sig: signature.map(|signature| BASE64URL_NOPAD.encode(&signature)),
            ..Connect::default()
        };
        Ok(format!("CONNECT {}\r\n", serde_json::to_string(&connect).expect("texts and flags are JSON")))
    }
}

/// The credentials for a server that has asked for a signature of `nonce`. Files are read again each time, because
/// they may be renewed.
pub(super) fn auth(credentials: &Credentials, nonce: &[u8]) -> Result<Auth, AttachError> {
    // Signing fails only for a key without a seed. Then there is no signature, and the server refuses the login.
    let sign = |key: &KeyPair| key.sign(nonce).ok();
    let mut auth = Auth::new();
    match credentials {
        Credentials::None => {}
        Credentials::User { user, password } => {
            (auth.username, auth.password) = (Some(user.clone()), Some(password.reveal()));
        }
        Credentials::Token(token) => auth.token = Some(token.reveal()),
        Credentials::NkeySeed(path) => {
            let key = credentials::key(path)?;
            (auth.signature, auth.nkey) = (sign(&key), Some(key.public_key()));
        }
        // A JWT identifies the owner of the key to servers that do not know the key itself.
        Credentials::File(path) => {
            let key = credentials::key(path)?;
            (auth.signature, auth.jwt) = (sign(&key), Some(credentials::jwt(path)?));
        }
    }
    Ok(auth)
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::attachment::config::Secret;

    fn said(credentials: &Credentials) -> Value {
        let login = Login::new("me".to_owned(), credentials.clone()).unwrap();
        let line = login.line("nonce", true).unwrap();
        serde_json::from_str(line.strip_prefix("CONNECT ").unwrap().strip_suffix("\r\n").unwrap()).unwrap()
    }

    #[test]
    fn each_way_to_be_let_in_is_said_in_its_own_words() {
        let secret = || Secret::new("s".to_owned());
        let user = said(&Credentials::User { user: "u".to_owned(), password: secret() });
        assert_eq!((&user["user"], &user["pass"], &user["name"]), (&"u".into(), &"s".into(), &"me".into()));
        assert_eq!(said(&Credentials::Token(secret()))["auth_token"], "s");
        assert_eq!(said(&Credentials::None).get("user"), None);
    }

    #[test]
    fn the_holder_of_a_key_signs_what_the_server_made_up() {
        let (directory, key) = (tempfile::tempdir().unwrap(), KeyPair::new_user());
        let path = directory.path().join("user");
        let verifies = |said: &Value| {
            let signature = BASE64URL_NOPAD.decode(said["sig"].as_str().unwrap().as_bytes()).unwrap();
            key.verify(b"nonce", &signature).is_ok()
        };
        std::fs::write(&path, key.seed().unwrap()).unwrap();
        let of_key = said(&Credentials::NkeySeed(path.clone()));
        assert!(verifies(&of_key) && of_key["nkey"] == key.public_key() && of_key.get("jwt").is_none(), "{of_key}");
        let file = format!(
            "-----BEGIN NATS USER JWT-----\nhead.body.end\n------END NATS USER JWT------\n\n{}\n",
            key.seed().unwrap()
        );
        std::fs::write(&path, file).unwrap();
        let of_file = said(&Credentials::File(path));
        assert!(verifies(&of_file) && of_file["jwt"] == "head.body.end" && of_file.get("nkey").is_none(), "{of_file}");
    }

    #[test]
    fn a_file_that_was_renewed_counts_from_the_next_connection_on() {
        let (directory, [old, new]) = (tempfile::tempdir().unwrap(), [KeyPair::new_user(), KeyPair::new_user()]);
        let path = directory.path().join("user");
        std::fs::write(&path, old.seed().unwrap()).unwrap();
        let credentials = Credentials::NkeySeed(path.clone());
        let login = Login::new("me".to_owned(), credentials.clone()).unwrap();
        std::fs::write(&path, new.seed().unwrap()).unwrap();
        assert!(login.line("nonce", true).unwrap().contains(&new.public_key()));
        assert_eq!(auth(&credentials, b"nonce").unwrap().nkey, Some(new.public_key()));
        std::fs::remove_file(&path).unwrap();
        assert!(login.line("nonce", true).is_err() && auth(&credentials, b"nonce").is_err());
    }
}
