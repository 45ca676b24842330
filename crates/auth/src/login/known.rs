//! The passwords that a server recognizes for a name: the valid ones, and former ones that programs may still retry.
//!
//! A SCRAM client computes its proof from the salt that the server sends, and no two proofs are alike. So a server
//! recognizes a password only if it has its verifier for that salt. That is why a user keeps its salts.

use std::iter::{once, repeat};

use super::password::Password;
use super::scram::{ScramError, ScramServer};
use super::verifier::{Salt, ScramHash, Verifier, Verifiers, is_same_secret};

/// The most former passwords of one name.
pub(crate) const FORMER_PER_NAME_MAX: usize = 8;
/// With the present password, and the old one of an overlap.
const KNOWN_MAX: usize = FORMER_PER_NAME_MAX + 2;

/// What a recognized password is worth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Validity {
    /// It logs in.
    Valid {
        /// Its version in its store.
        version: u64,
    },
    /// It is refused, but it is no guess.
    Former,
}

/// The passwords of one name, the newest first. It is empty for an unknown name.
#[derive(Clone, Debug, Default)]
pub struct KnownPasswords(pub(crate) Vec<(Validity, Verifiers)>);

impl KnownPasswords {
    /// Those of a user whose store has only its present password.
    pub fn only(verifiers: Verifiers, version: u64) -> Self {
        Self(vec![(Validity::Valid { version }, verifiers)])
    }

    /// The verifier whose salt a client of this mechanism gets. It may be that of a former password.
    pub fn newest(&self, hash: ScramHash) -> Option<&Verifier> {
        self.0.iter().find_map(|(_, verifiers)| verifiers.get(hash))
    }

    /// The salts that the next password must have, so that these stay recognizable.
    pub fn salts(&self) -> Vec<Salt> {
        ScramHash::ALL.into_iter().filter_map(|hash| self.newest(hash)).map(Verifier::salt).collect()
    }

    /// Recognizes a password. This takes milliseconds.
    ///
    /// Kafka's tools can give each mechanism its own password. `decoys` has one verifier for each mechanism, so that
    /// all wrong passwords take the same time.
    pub fn check_password(&self, password: &Password, decoys: &[Verifier]) -> Option<Validity> {
        let mut found = None;
        for decoy in decoys {
            let newest = self.newest(decoy.hash).unwrap_or(decoy);
            for form in once(password.clone()).chain(password.prepared()) {
                let (derived, _) = Verifier::derive(newest.hash, &form, &newest.salt, newest.iterations);
                match self.find(newest, &|known| is_same_secret(&derived.stored_key, &known.stored_key)) {
                    Some((Validity::Former, _)) => found = Some(Validity::Former),
                    Some((valid, _)) => return Some(valid),
                    None => {}
                }
            }
        }
        found
    }

    /// Recognizes the password behind a client's last SCRAM message. Also returns the server's last message, which
    /// only a client with a valid password may get.
    ///
    /// # Errors
    /// When the client has proved none of the passwords.
    pub fn check_proof(&self, server: &ScramServer, message: &[u8]) -> Result<(Validity, String), ScramError> {
        let proof = server.read_proof(message)?;
        let found = self.find(&server.verifier, &|known| proof.is_of(known));
        found.map(|(validity, verifier)| (validity, proof.answer(verifier))).ok_or(ScramError::WrongProof)
    }

    /// The newest match for the mechanism of `filler`. It always makes the same number of comparisons, so that its time
    /// does not show how many passwords a name has had.
    fn find<'a>(
        &'a self,
        filler: &'a Verifier,
        is_match: &dyn Fn(&Verifier) -> bool,
    ) -> Option<(Validity, &'a Verifier)> {
        let known = self.0.iter().filter_map(|(validity, it)| Some((Some(*validity), it.get(filler.hash)?)));
        let candidates = known.chain(repeat((None, filler))).take(KNOWN_MAX);
        let (validity, verifier) = candidates.filter(|(_, it)| is_match(it)).reduce(|first, _| first)?;
        Some((validity?, verifier))
    }
}
