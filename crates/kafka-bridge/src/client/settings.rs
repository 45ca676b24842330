//! How a cluster is reached. The file has the properties of librdkafka, so the one for `kcat` can be used.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use liftbridge_auth::{Password, ScramHash};
use liftbridge_tls::{DialedName, KeyPair, ServerVerifier, Trust, TrustedCertificates, client_config};
use liftbridge_types::{HostPort, WrittenAddress};
use thiserror::Error;

const PORT_DEFAULT: u16 = 9092;

/// The settings cannot be used. The text never repeats a password.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct InvalidSettings(String);

/// A login by SASL.
#[derive(Clone, Debug)]
pub(super) struct Sasl {
    /// `None` = PLAIN.
    pub(super) scram: Option<ScramHash>,
    pub(super) user: String,
    pub(super) password: Password,
}

/// The addresses of a cluster, and how to log in there.
#[derive(Clone, Debug)]
pub struct ClientSettings {
    pub(super) bootstrap: Vec<HostPort>,
    pub(super) tls: Option<Arc<rustls::ClientConfig>>,
    pub(super) sasl: Option<Sasl>,
}

fn invalid(text: impl ToString) -> InvalidSettings {
    InvalidSettings(text.to_string())
}

impl ClientSettings {
    /// The same with the password after SASLprep, if SCRAM would then send another proof.
    pub(super) fn prepared(&self) -> Option<Self> {
        let sasl = self.sasl.as_ref().filter(|sasl| sasl.scram.is_some())?;
        Some(Self { sasl: Some(Sasl { password: sasl.password.prepared()?, ..sasl.clone() }), ..self.clone() })
    }

    /// `addresses` are `HOST:PORT`. `properties` has lines of `NAME=VALUE`, and may be empty.
    ///
    /// # Errors
    /// When an address or a property is invalid, or a file with certificates cannot be read.
    pub fn new(addresses: &[String], properties: &str) -> Result<Self, InvalidSettings> {
        let address = |text: &String| match WrittenAddress::parse(text) {
            Ok(WrittenAddress { host: Some(host), port }) if !host.is_empty() => {
                Ok(HostPort { host, port: port.unwrap_or(PORT_DEFAULT) })
            }
            _ => Err(invalid(format!("`{text}` is no address: write HOST:PORT"))),
        };
        let mut given = HashMap::new();
        for (line, number) in properties.split(['\n', '\r']).map(str::trim).zip(1..) {
            if !line.is_empty() && !line.starts_with(['#', '!']) {
                let (name, value) =
                    line.split_once('=').ok_or_else(|| invalid(format!("line {number} is not NAME=VALUE")))?;
                given.insert(name.trim(), value.trim());
            }
        }
        let (has_sasl, has_tls) = match given.remove("security.protocol").map(str::to_ascii_uppercase).as_deref() {
            None | Some("PLAINTEXT") => (false, false),
            Some("SSL") => (false, true),
            Some("SASL_PLAINTEXT") => (true, false),
            Some("SASL_SSL") => (true, true),
            Some(_) => return Err(invalid("`security.protocol` is PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")),
        };
        let (tls, sasl) =
            (has_tls.then(|| tls(&mut given)).transpose()?, has_sasl.then(|| sasl(&mut given)).transpose()?);
        // Other properties do no harm. One of these that is ignored would make the connection less safe than it seems.
        if let Some(name) = given.keys().filter(|name| name.starts_with("ssl.") || name.starts_with("sasl.")).min() {
            return Err(invalid(format!(
                "`{name}` is not supported, or `security.protocol` does not use it: see docs/kafka-bridge.md"
            )));
        }
        Ok(Self { bootstrap: addresses.iter().map(address).collect::<Result<_, _>>()?, tls, sasl })
    }
}

fn tls(given: &mut HashMap<&str, &str>) -> Result<Arc<rustls::ClientConfig>, InvalidSettings> {
    let trusted = given
        .remove("ssl.ca.location")
        .map(|path| TrustedCertificates::read(Path::new(path)))
        .transpose()
        .map_err(invalid)?;
    let identity = match (given.remove("ssl.certificate.location"), given.remove("ssl.key.location")) {
        (Some(certificate), Some(key)) => {
            Some(KeyPair::read(Path::new(certificate), Path::new(key)).map_err(invalid)?.resolver() as _)
        }
        (None, None) => None,
        _ => return Err(invalid("`ssl.certificate.location` and `ssl.key.location` must be set both or not at all")),
    };
    let verifier =
        ServerVerifier::new(Trust::Fixed(trusted.unwrap_or_else(TrustedCertificates::of_system)), DialedName);
    Ok(Arc::new(client_config(Arc::new(verifier), identity)))
}

fn sasl(given: &mut HashMap<&str, &str>) -> Result<Sasl, InvalidSettings> {
    let scram = match given.remove("sasl.mechanism").or(given.remove("sasl.mechanisms")) {
        Some("PLAIN") => None,
        other => Some(
            other
                .and_then(ScramHash::of_mechanism)
                .ok_or_else(|| invalid("`sasl.mechanism` is PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512"))?,
        ),
    };
    let (Some(user), Some(password)) = (given.remove("sasl.username"), given.remove("sasl.password")) else {
        return Err(invalid("SASL needs `sasl.username` and `sasl.password`"));
    };
    Ok(Sasl { scram, user: user.to_owned(), password: Password::new(password).map_err(invalid)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(properties: &str) -> Result<ClientSettings, InvalidSettings> {
        ClientSettings::new(&["kafka".to_owned()], properties)
    }

    #[test]
    fn a_file_for_kcat_is_read_with_any_line_ends() {
        let lines = [
            "# ours",
            "security.protocol = sasl_plaintext",
            "sasl.mechanisms=SCRAM-SHA-512",
            "sasl.username=ada",
            "sasl.password=a=b",
            "acks=1",
        ];
        for end in ["\n", "\r\n", "\r"] {
            let read = settings(&lines.join(end)).unwrap();
            let sasl = read.sasl.unwrap();
            assert_eq!(
                (sasl.user.as_str(), sasl.password.expose(), sasl.scram),
                ("ada", "a=b", Some(ScramHash::Sha512))
            );
            assert_eq!(read.bootstrap, [HostPort::new("kafka", 9092)]);
        }
    }

    #[test]
    fn a_property_of_security_is_never_ignored_and_no_error_repeats_a_value() {
        for properties in ["sasl.password=secret", "security.protocol=SSL\nssl.truststore.location=secret", "secret"] {
            assert!(!settings(properties).unwrap_err().to_string().contains("secret"), "{properties}");
        }
    }
}
