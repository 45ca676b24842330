//! Everything that a client sends before it is logged in: `Authorization`, SCRAM messages, tokens and certificates.

#![no_main]

use libfuzzer_sys::fuzz_target;
use liftbridge_auth::{AccessState, CertificateField, DecoyKey, Identity, Jws, Rule, ScramHash, ScramStart, Verifiers};
use liftbridge_gate::Credentials;
use liftbridge_types::Timestamp;

fuzz_target!(|bytes: &[u8]| {
    drop(Credentials::of_header(bytes));
    drop(Identity::of_certificate(bytes, &[CertificateField::Uri, CertificateField::Subject]));
    let text = String::from_utf8_lossy(bytes);
    let (first, last) = text.split_once('\n').unwrap_or_default();
    if let Ok(start) = ScramStart::read(first.as_bytes()) {
        let decoy = DecoyKey([0; 32]).verifier(start.user(), ScramHash::Sha256, 4096);
        assert!(start.challenge(decoy, "x").0.finish(last.as_bytes()).is_err());
    }
    assert!(
        Jws::split(&text).and_then(|token| token.own_claims(&AccessState::default(), "c", Timestamp::EPOCH)).is_err()
    );
    drop((text.parse::<Verifiers>(), text.parse::<Rule>()));
});
