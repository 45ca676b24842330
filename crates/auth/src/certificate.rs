//! Reads a client's name from its certificate. The caller verifies the certificate before.

use std::str::FromStr;

use thiserror::Error;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::objects::{oid_registry, oid2abbrev};
use x509_parser::parse_x509_certificate;

use crate::identity::{Identity, Source};

/// A field of a certificate that can hold the client's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateField {
    /// `cn`: the common name of the subject.
    CommonName,
    /// `san:uri`, as SPIFFE uses it.
    Uri,
    /// `san:dns`.
    Dns,
    /// `san:email`.
    Email,
    /// `subject`: the whole subject in the form of RFC 2253, as Kafka writes it.
    Subject,
}

/// The text names no field.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("`{0}` is none of `cn`, `san:uri`, `san:dns`, `san:email` and `subject`")]
pub struct UnknownField(String);

impl FromStr for CertificateField {
    type Err = UnknownField;

    fn from_str(text: &str) -> Result<Self, UnknownField> {
        Ok(match text {
            "cn" => Self::CommonName,
            "san:uri" => Self::Uri,
            "san:dns" => Self::Dns,
            "san:email" => Self::Email,
            "subject" => Self::Subject,
            _ => return Err(UnknownField(text.to_owned())),
        })
    }
}

/// Why a certificate gives its client no name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum UnnamedCertificate {
    /// It cannot be read, or has none of the fields.
    #[error("it has none of the fields that `auth.certificate.name` lists")]
    Missing,
    /// An authority may let clients choose one of the values, so none of them is trusted.
    #[error("the field with its name has several values")]
    Several,
    /// Only an issuer's tokens and links have such names.
    #[error("its name begins with `oidc:` or `link:`")]
    Reserved,
}

impl Identity {
    /// The identity in a verified certificate. The first of `fields` that the certificate has gives the name.
    ///
    /// # Errors
    /// See [`UnnamedCertificate`].
    pub fn of_certificate(der: &[u8], fields: &[CertificateField]) -> Result<Self, UnnamedCertificate> {
        let (_, certificate) = parse_x509_certificate(der).map_err(|_| UnnamedCertificate::Missing)?;
        let found = fields.iter().map(|field| values(&certificate, *field)).find(|values| !values.is_empty());
        match found.as_deref() {
            Some([name]) if name.starts_with(Self::OIDC_PREFIX) || name.starts_with(Self::LINK_PREFIX) => {
                Err(UnnamedCertificate::Reserved)
            }
            Some([name]) if !name.is_empty() => Ok(Self::new(Source::Certificate, name)),
            Some([_, _, ..]) => Err(UnnamedCertificate::Several),
            _ => Err(UnnamedCertificate::Missing),
        }
    }

    /// The identity in the verified certificate of another server: its first common name.
    pub fn of_server_certificate(der: &[u8]) -> Self {
        let names =
            parse_x509_certificate(der).map(|(_, it)| values(&it, CertificateField::CommonName)).unwrap_or_default();
        names
            .first()
            .filter(|name| !name.is_empty())
            .map(|name| Self::new(Source::Certificate, name))
            .unwrap_or_default()
    }
}

/// All values of a field. A value that is no text is empty.
fn values(certificate: &X509Certificate<'_>, field: CertificateField) -> Vec<String> {
    let alternatives = certificate.subject_alternative_name().ok().flatten();
    let alternatives = alternatives.iter().flat_map(|extension| &extension.value.general_names);
    let alternative = |name: &GeneralName<'_>| match (field, name) {
        (CertificateField::Uri, GeneralName::URI(text))
        | (CertificateField::Dns, GeneralName::DNSName(text))
        | (CertificateField::Email, GeneralName::RFC822Name(text)) => Some((*text).to_owned()),
        _ => None,
    };
    match field {
        CertificateField::CommonName => {
            certificate.subject().iter_common_name().map(|name| name.as_str().unwrap_or_default().to_owned()).collect()
        }
        CertificateField::Subject => subject(certificate).filter(|text| !text.is_empty()).into_iter().collect(),
        _ => alternatives.filter_map(alternative).collect(),
    }
}

/// The subject with its last part first. Special characters are escaped, so that two subjects never give one text.
fn subject(certificate: &X509Certificate<'_>) -> Option<String> {
    let mut parts = Vec::new();
    for part in certificate.subject().iter() {
        let mut attributes = Vec::new();
        for attribute in part.iter() {
            let kind = attribute.attr_type();
            let mut text = oid2abbrev(kind, oid_registry()).map_or_else(|_| kind.to_id_string(), str::to_owned) + "=";
            for character in attribute.as_str().ok()?.chars() {
                text.extend(",+\"\\<>;=".contains(character).then_some('\\').into_iter().chain([character]));
            }
            attributes.push(text);
        }
        parts.push(attributes.join("+"));
    }
    parts.reverse();
    Some(parts.join(","))
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};

    use super::CertificateField::{CommonName, Dns, Subject, Uri};
    use super::*;

    fn certificate(subject: &[(DnType, &str)], hosts: &[&str]) -> Vec<u8> {
        let mut params = CertificateParams::new(Vec::from_iter(hosts.iter().map(|host| (*host).to_owned()))).unwrap();
        params.distinguished_name = DistinguishedName::new();
        subject.iter().for_each(|(kind, value)| params.distinguished_name.push(kind.clone(), *value));
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().to_vec()
    }

    fn name(der: &[u8], fields: &[CertificateField]) -> Result<String, UnnamedCertificate> {
        Identity::of_certificate(der, fields).map(|identity| identity.to_string())
    }

    #[test]
    fn the_first_field_that_is_present_gives_the_name() {
        let der = certificate(&[(DnType::OrganizationName, "A, B"), (DnType::CommonName, "ada")], &["a.example"]);
        assert_eq!(name(&der, &[CommonName, Dns]).unwrap(), "ada");
        assert_eq!(name(&der, &[Uri, Dns]).unwrap(), "a.example");
        assert_eq!(name(&der, &[Subject]).unwrap(), "CN=ada,O=A\\, B");
        assert_eq!(name(&der, &[Uri]), Err(UnnamedCertificate::Missing));
        assert_eq!(name(&certificate(&[], &["a.example"]), &[CommonName]), Err(UnnamedCertificate::Missing));
    }

    #[test]
    fn several_values_give_no_name_and_no_later_field_counts() {
        let second = DnType::CustomDnType(vec![2, 5, 4, 3]);
        let der = certificate(&[(DnType::CommonName, "ada"), (second, "root")], &["a.example", "b.example"]);
        assert_eq!(name(&der, &[CommonName, Subject]), Err(UnnamedCertificate::Several));
        assert_eq!(name(&der, &[Dns]), Err(UnnamedCertificate::Several));
        let der = certificate(&[(DnType::CommonName, "oidc:ada")], &[]);
        assert_eq!(name(&der, &[CommonName]), Err(UnnamedCertificate::Reserved));
    }

    #[test]
    fn bytes_that_are_no_certificate_give_no_name() {
        let whole = certificate(&[(DnType::CommonName, "ada")], &[]);
        assert!((0..whole.len()).all(|end| name(&whole[..end], &[CommonName]).is_err()));
    }
}
