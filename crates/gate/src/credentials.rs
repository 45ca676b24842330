//! What a client shows to prove its name.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use liftbridge_auth::Password;

/// What a client shows to prove its name.
#[derive(Clone)]
pub enum Credentials {
    /// A name and its password.
    Password(String, Password),
    /// A token of this cluster or of an issuer.
    Token(String),
    /// A token that opens only the files of one table.
    TableToken {
        /// The token.
        token: String,
        /// The id of the table whose file the client asks for.
        table: String,
    },
    /// Something else, with the reason why it cannot be used. The client must not pass as an anonymous one.
    Malformed(&'static str),
}

impl Credentials {
    /// A name and its password, as a client has sent them.
    pub fn password(name: &str, password: &str) -> Self {
        let malformed = Self::Malformed("the password is empty or too long");
        Password::new(password).map_or(malformed, |password| Self::Password(name.to_owned(), password))
    }

    /// A token, or `NAME:PASSWORD` from a program that has only a field for a token. No token has a colon.
    pub fn token(text: &str) -> Self {
        text.split_once(':')
            .map_or_else(|| Self::Token(text.to_owned()), |(name, password)| Self::password(name, password))
    }

    /// Reads the value of `Authorization`: `Basic`, `Bearer`, or InfluxDB's `Token`. `None` if nothing follows the
    /// word, which is what Telegraf sends when it has no token.
    pub fn of_header(value: &[u8]) -> Option<Self> {
        let Ok(text) = std::str::from_utf8(value) else { return Some(Self::Malformed("they are not UTF-8")) };
        let (scheme, rest) = text.trim().split_once(' ').unwrap_or((text.trim(), ""));
        let is = |name: &str| scheme.eq_ignore_ascii_case(name);
        Some(match rest.trim_start() {
            "" if scheme.is_empty() || is("token") || is("bearer") => return None,
            rest if is("bearer") || is("token") => Self::token(rest),
            rest if is("basic") => {
                let decoded = STANDARD.decode(rest).ok().and_then(|bytes| String::from_utf8(bytes).ok());
                match decoded.as_deref().and_then(|text| text.split_once(':')) {
                    Some(("", "")) => return None,
                    Some((name, password)) => Self::password(name, password),
                    None => Self::Malformed("`Basic` takes the base64 of NAME:PASSWORD"),
                }
            }
            _ => Self::Malformed("`Authorization` takes `Basic` or `Bearer`"),
        })
    }

    pub(crate) fn name(&self) -> Option<&str> {
        if let Self::Password(name, _) = self { Some(name) } else { None }
    }

    /// Texts that differ for any two credentials.
    pub(crate) fn parts(&self) -> [&str; 3] {
        match self {
            Self::Password(name, password) => ["password", name, password.expose()],
            Self::Token(token) => ["token", token, ""],
            Self::TableToken { token, table } => ["table", token, table],
            Self::Malformed(reason) => ["malformed", reason, ""],
        }
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_of_the_header_is_read() {
        let read = |header: &str| Credentials::of_header(header.as_bytes()).map(|it| it.parts().join(" "));
        assert_eq!(read("basic  YWRhOmE6Yg==").unwrap(), "password ada a:b");
        assert_eq!(read("Token ada:a b").unwrap(), "password ada a b");
        assert_eq!(read("Bearer a.b.c").unwrap(), "token a.b.c ");
        assert_eq!([read("Token "), read(""), read("Basic Og==")], [None, None, None]);
        for header in ["Basic", "Basic !", "Basic YWRh", "Basic YWRhOg==", "Digest x", "a.b.c"] {
            assert!(read(header).unwrap().starts_with("malformed"), "{header}");
        }
    }
}
