use std::time::Duration;

use rcgen::{BasicConstraints, ExtendedKeyUsagePurpose, IsCa, date_time_ymd};
use rustls::server::danger::ClientCertVerifier as _;

use super::*;
use crate::explain::explain;
use crate::server_names::DialedName;
use crate::testing::{Pair, as_version_1, self_signed, self_signed_with, signed_by_authority, signer_and_signed};
use crate::trust::TrustedCertificates;
use crate::verify_client::{ClientCertificates, ClientVerifier};

/// Checks a certificate for `localhost` in January 2026. The text of the error says what to do.
fn verify(trusted: &Pair, shown: &Pair) -> Result<(), String> {
    verify_with(&trusted.der, shown)
}

fn verify_with(trusted: &[u8], shown: &Pair) -> Result<(), String> {
    let trusted = TrustedCertificates::from_bytes(trusted).unwrap();
    let now = UnixTime::since_unix_epoch(Duration::from_secs(1_767_225_600));
    let dialed = ServerName::try_from("localhost").unwrap();
    let server = ServerVerifier::new(Trust::Fixed(trusted.clone()), DialedName).check(&shown.der, &[], &dialed, now);
    let client = ClientVerifier::new(trusted, ClientCertificates::Required).unwrap();
    let client = client.verify_client_cert(&shown.der, &[], now);
    // Servers of a cluster show the same certificate at both ends, so a certificate that is valid at one end must
    // be valid at the other.
    if let Err(error) = &client {
        assert!(server.is_err(), "refused only as a client's: {error}");
    }
    server.map_err(|error| explain(&error))
}

#[track_caller]
fn check_refused(trusted: &Pair, shown: &Pair, expected: &str) {
    let refused = verify(trusted, shown).unwrap_err();
    assert!(refused.contains(expected), "{refused}");
}

#[test]
fn a_certificate_that_is_trusted_itself_needs_no_authority() {
    let own = self_signed(&["localhost"]);
    assert_eq!(verify(&own, &own), Ok(()));
    check_refused(&self_signed(&["localhost"]), &own, "CA:TRUE");
}

#[test]
fn a_certificate_that_is_trusted_itself_still_has_to_be_for_this_name() {
    let other = self_signed(&["other.example"]);
    check_refused(&other, &other, "other.example");
    let nameless = self_signed(&[]);
    check_refused(&nameless, &nameless, "subjectAltName");
}

#[test]
fn a_certificate_that_is_trusted_itself_still_has_to_be_for_this_time_and_purpose() {
    let old = self_signed_with(&["localhost"], |params| params.not_after = date_time_ymd(2025, 12, 31));
    check_refused(&old, &old, "expired");
    let early = self_signed_with(&["localhost"], |params| params.not_before = date_time_ymd(2026, 1, 2));
    check_refused(&early, &early, "not valid yet");
    let signer = ExtendedKeyUsagePurpose::CodeSigning;
    let misused = self_signed_with(&["localhost"], |params| params.extended_key_usages = vec![signer]);
    check_refused(&misused, &misused, "not valid");
}

#[test]
fn a_certificate_of_an_unknown_authority_is_good_only_when_it_is_trusted_itself() {
    let (own, other) = (signed_by_authority(&["localhost"]), signed_by_authority(&["localhost"]));
    let trusted = TrustedCertificates::from_bytes(own.pem.as_bytes()).unwrap();
    let dialed = ServerName::try_from("localhost").unwrap();
    let verifier = ServerVerifier::new(Trust::Fixed(trusted), DialedName);
    assert_eq!(verifier.check(&own.der, &[], &dialed, UnixTime::now()), Ok(()));
    check_refused(&own, &other, "trusted authority");
}

#[test]
fn only_an_authority_signs_certificates_of_others() {
    for is_ca in [IsCa::NoCa, IsCa::ExplicitNoCa] {
        let [single, signed] = signer_and_signed(is_ca, &["localhost"]);
        assert_eq!(verify(&single, &single), Ok(()));
        check_refused(&single, &signed, "CA:TRUE");
    }
    let [authority, signed] = signer_and_signed(IsCa::Ca(BasicConstraints::Unconstrained), &["localhost"]);
    assert_eq!(verify(&authority, &authority), Ok(()));
    assert_eq!(verify(&authority, &signed), Ok(()));
    assert_eq!(verify_with(&as_version_1(&authority.der), &signed), Ok(()), "an authority of X.509 version 1");
}

#[test]
fn clients_are_told_who_has_signed_the_certificates_that_are_trusted() {
    let [authority, signed] = signer_and_signed(IsCa::Ca(BasicConstraints::Unconstrained), &["localhost"]);
    let issuers = |trusted: &Pair| {
        let trusted = TrustedCertificates::from_bytes(&trusted.der).unwrap();
        let verifier = ClientVerifier::new(trusted, ClientCertificates::Optional).unwrap();
        verifier.root_hint_subjects().iter().map(|name| name.as_ref().to_vec()).collect::<Vec<_>>()
    };
    assert_eq!(issuers(&authority).len(), 1);
    assert_eq!(issuers(&signed), issuers(&authority));
}
