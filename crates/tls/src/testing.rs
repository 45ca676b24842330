//! Certificates for tests, like those that the usual commands make.

use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use rustls::pki_types::CertificateDer;
use x509_parser::parse_x509_certificate;

/// A certificate and its key.
pub(crate) struct Pair {
    pub(crate) pem: String,
    pub(crate) der: CertificateDer<'static>,
    pub(crate) key_pem: String,
    pub(crate) key_der: Vec<u8>,
}

/// A certificate like that of `openssl req -x509`: signed with its own key and marked as an authority's.
pub(crate) fn self_signed(names: &[&str]) -> Pair {
    self_signed_with(names, |_| {})
}

/// The same, with a change that is made before signing.
pub(crate) fn self_signed_with(names: &[&str], change: impl FnOnce(&mut CertificateParams)) -> Pair {
    let mut params = params(names);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    change(&mut params);
    let key = KeyPair::generate().unwrap();
    pair(&params.self_signed(&key).unwrap(), &key)
}

/// A certificate that a separate authority has signed.
pub(crate) fn signed_by_authority(names: &[&str]) -> Pair {
    let [_, signed] = signer_and_signed(IsCa::Ca(BasicConstraints::Unconstrained), names);
    signed
}

/// A certificate that is signed with its own key, and another one that it has signed. Both are valid for servers
/// and clients.
pub(crate) fn signer_and_signed(is_ca: IsCa, names: &[&str]) -> [Pair; 2] {
    let mut signer = params(names);
    signer.is_ca = is_ca;
    signer.distinguished_name.push(DnType::CommonName, "signer");
    let key = KeyPair::generate().unwrap();
    let own = pair(&signer.self_signed(&key).unwrap(), &key);
    let mut params = params(names);
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let other_key = KeyPair::generate().unwrap();
    let signed = params.signed_by(&other_key, &Issuer::new(signer, key)).unwrap();
    [own, pair(&signed, &other_key)]
}

/// The same certificate in X.509 version 1, which has no extensions. Its signature is no longer valid, but that of
/// a trusted certificate is not checked.
pub(crate) fn as_version_1(certificate: &CertificateDer<'_>) -> CertificateDer<'static> {
    const VERSION_3: &[u8] = &[0xa0, 3, 2, 1, 2];
    let end = |all: &[u8], part: &[u8]| all.windows(part.len()).position(|found| found == part).unwrap() + part.len();
    let (_, parsed) = parse_x509_certificate(certificate).unwrap();
    let content = parsed.tbs_certificate.as_ref();
    let signature = &certificate[end(certificate, content)..];
    let content = &content[end(content, VERSION_3)..end(content, parsed.tbs_certificate.subject_pki.raw)];
    sequence(&[&sequence(content), signature].concat()).into()
}

/// Encodes a DER sequence.
fn sequence(content: &[u8]) -> Vec<u8> {
    let length = u16::try_from(content.len()).unwrap().to_be_bytes();
    let header = match length {
        [0, length @ ..0x80] => vec![0x30, length],
        [0, length] => vec![0x30, 0x81, length],
        [high, low] => vec![0x30, 0x82, high, low],
    };
    [&header, content].concat()
}

fn params(names: &[&str]) -> CertificateParams {
    CertificateParams::new(names.iter().map(ToString::to_string).collect::<Vec<String>>()).unwrap()
}

fn pair(certificate: &rcgen::Certificate, key: &KeyPair) -> Pair {
    Pair {
        pem: certificate.pem(),
        der: certificate.der().clone(),
        key_pem: key.serialize_pem(),
        key_der: key.serialize_der(),
    }
}
