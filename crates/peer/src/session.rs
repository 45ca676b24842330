//! The called server's side of a greeting: it establishes and verifies the identity of the caller.
//!
//! This module has the steps of a greeting and all reasons to refuse one. It does not use the network, and gets its
//! random numbers from the caller.

use liftbridge_auth::Identity;
use liftbridge_proto::v1;
use liftbridge_types::{BrokerId, InvalidName};
use parking_lot::Mutex;
use std::sync::OnceLock;
use thiserror::Error;

use crate::local::LocalPeer;
use crate::secret::{ClusterSecret, Greeting, Nonce, Side};

/// How other servers have to authenticate.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trust {
    /// The secret that callers have to prove, if there is one.
    pub(crate) secret: Option<ClusterSecret>,
    /// Whether callers show certificates, which then must have their id.
    pub(crate) certificates: bool,
}

/// A greeting was refused.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum GreetingError {
    #[error("this server does not know its identity yet, ask again")]
    NotReady,
    #[error("there was a greeting on this connection already")]
    OutOfOrder,
    #[error("the greeting's server id is not legal: {0}")]
    BrokerId(#[from] InvalidName),
    #[error("the greeting's nonce is not one")]
    Nonce,
    #[error("this server is called `{id}` too: give every server its own `clustering.server.id`")]
    SameId { id: BrokerId },
    #[error("this server is of namespace `{own}`, not `{other}`: see `clustering.namespace`")]
    OtherNamespace { own: String, other: String },
    #[error(
        "this server is of cluster `{own}`, not `{other}`: a server becomes one of this cluster with an empty data directory, \
         and any other should not have this one's address, see `clustering.join` and `clustering.advertise` there"
    )]
    OtherCluster { own: String, other: String },
    #[error("the certificate was issued to `{certificate}`, not to `{claimed}`")]
    WrongCertificate { certificate: Identity, claimed: BrokerId },
    #[error("`{claimed}` does not know this server's secret: `clustering.secret` must be the same on every server")]
    WrongProof { claimed: BrokerId },
}

enum State {
    Silent,
    Challenged {
        caller: BrokerId,
        caller_nonce: Nonce,
        called_nonce: Nonce,
    },
    /// The greeting was accepted or refused. There is no second attempt on this connection.
    Decided,
}

/// The identity of the caller on one connection.
///
/// Invariant: [`Session::caller`] is set only after the caller has met all requirements of [`Trust`] on this
/// connection.
pub(crate) struct Session {
    shown: Identity,
    state: Mutex<State>,
    caller: OnceLock<BrokerId>,
}

impl Session {
    /// The session of a new connection. `shown` is the identity that the TLS handshake has established, if any.
    pub(crate) fn new(shown: Identity) -> Self {
        Self { shown, state: Mutex::new(State::Silent), caller: OnceLock::new() }
    }

    /// The id of the caller; `None` before a successful greeting.
    pub(crate) fn caller(&self) -> Option<&BrokerId> {
        self.caller.get()
    }

    /// Handles the first message, with the id of the caller. If the caller has to prove that it knows the secret,
    /// `fresh` is the nonce of the challenge.
    pub(crate) fn on_hello(
        &self,
        local: &LocalPeer,
        trust: &Trust,
        hello: &v1::PeerHello,
        fresh: Nonce,
    ) -> Result<v1::PeerHelloAnswer, GreetingError> {
        let mut state = self.state.lock();
        let State::Silent = *state else { return Err(GreetingError::OutOfOrder) };
        *state = State::Decided;
        let called = local.id().ok_or(GreetingError::NotReady)?;
        let caller = BrokerId::new(&hello.broker_id)?;
        let caller_nonce = Nonce::from_wire(&hello.nonce).ok_or(GreetingError::Nonce)?;
        self.check_claim(local, called, trust, hello, &caller)?;
        let mut answer = v1::PeerHelloAnswer {
            broker_id: called.as_str().to_owned(),
            cluster_id: local.cluster_id().to_owned(),
            ..v1::PeerHelloAnswer::default()
        };
        match &trust.secret {
            None => {
                self.caller.get_or_init(|| caller);
            }
            Some(_) => {
                answer.nonce = fresh.as_bytes().to_vec().into();
                *state = State::Challenged { caller, caller_nonce, called_nonce: fresh };
            }
        }
        Ok(answer)
    }

    /// Handles the caller's proof that it knows the secret. Returns the proof of this server.
    pub(crate) fn on_proof(&self, local: &LocalPeer, trust: &Trust, proof: &[u8]) -> Result<Vec<u8>, GreetingError> {
        let state = std::mem::replace(&mut *self.state.lock(), State::Decided);
        let State::Challenged { caller, caller_nonce, called_nonce } = state else {
            return Err(GreetingError::OutOfOrder);
        };
        let (Some(secret), Some(called)) = (&trust.secret, local.id()) else { return Err(GreetingError::NotReady) };
        let greeting = Greeting {
            namespace: local.namespace(),
            caller: &caller,
            called,
            caller_nonce: &caller_nonce,
            called_nonce: &called_nonce,
        };
        if !secret.verifies(Side::Caller, &greeting, proof) {
            return Err(GreetingError::WrongProof { claimed: caller });
        }
        let own_proof = secret.prove(Side::Called, &greeting);
        self.caller.get_or_init(|| caller);
        Ok(own_proof)
    }

    fn check_claim(
        &self,
        local: &LocalPeer,
        called: &BrokerId,
        trust: &Trust,
        hello: &v1::PeerHello,
        caller: &BrokerId,
    ) -> Result<(), GreetingError> {
        if trust.certificates && !names(&self.shown, caller) {
            return Err(GreetingError::WrongCertificate { certificate: self.shown.clone(), claimed: caller.clone() });
        }
        if hello.namespace != local.namespace() {
            let (own, other) = (local.namespace().to_owned(), hello.namespace.clone());
            return Err(GreetingError::OtherNamespace { own, other });
        }
        if caller == called {
            return Err(GreetingError::SameId { id: caller.clone() });
        }
        if !local.may_know(&hello.cluster_id) {
            let (own, other) = (local.cluster_id().to_owned(), hello.cluster_id.clone());
            return Err(GreetingError::OtherCluster { own, other });
        }
        Ok(())
    }
}

/// Whether the identity from the handshake is a certificate of the server `id`.
pub(crate) fn names(shown: &Identity, id: &BrokerId) -> bool {
    !shown.is_anonymous() && *shown.name == *id.as_str()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "correct horse battery staple";

    fn id(text: &str) -> BrokerId {
        BrokerId::new(text).unwrap()
    }

    fn local() -> LocalPeer {
        let local = LocalPeer::new("n".to_owned());
        local.introduce(id("b"));
        local.belongs_to("cluster".to_owned());
        local
    }

    fn hello(nonce: &Nonce) -> v1::PeerHello {
        v1::PeerHello {
            broker_id: "a".to_owned(),
            namespace: "n".to_owned(),
            cluster_id: String::new(),
            nonce: nonce.as_bytes().to_vec().into(),
        }
    }

    fn with_secret(text: &str) -> Trust {
        Trust { secret: Some(ClusterSecret::new(text).unwrap()), certificates: false }
    }

    fn proof(of: Side, text: &str, caller_nonce: &Nonce, answer: &v1::PeerHelloAnswer) -> Vec<u8> {
        let called_nonce = Nonce::from_wire(&answer.nonce).unwrap();
        let (caller, called) = (id("a"), id("b"));
        let greeting =
            Greeting { namespace: "n", caller: &caller, called: &called, caller_nonce, called_nonce: &called_nonce };
        ClusterSecret::new(text).unwrap().prove(of, &greeting)
    }

    fn wrong_proof() -> GreetingError {
        GreetingError::WrongProof { claimed: id("a") }
    }

    /// Checks the result of one greeting without a secret.
    #[track_caller]
    fn check_hello(hello: &v1::PeerHello, trust: &Trust, shown: Identity, expected: Option<GreetingError>) {
        let session = Session::new(shown);
        let answer = session.on_hello(&local(), trust, hello, Nonce::fresh().unwrap());
        assert_eq!(answer.err(), expected);
        assert_eq!(session.caller().is_some(), expected.is_none());
    }

    #[test]
    fn without_a_secret_a_sound_greeting_is_enough() {
        let nonce = Nonce::fresh().unwrap();
        let open = Trust::default();
        let sound = hello(&nonce);
        check_hello(&sound, &open, Identity::anonymous(), None);
        check_hello(
            &v1::PeerHello { cluster_id: "cluster".into(), ..sound.clone() },
            &open,
            Identity::anonymous(),
            None,
        );
        let refused = |hello: v1::PeerHello, error| check_hello(&hello, &open, Identity::anonymous(), Some(error));
        refused(
            v1::PeerHello { broker_id: "a/b".into(), ..sound.clone() },
            GreetingError::BrokerId(InvalidName::Character { character: '/' }),
        );
        refused(v1::PeerHello { nonce: vec![1].into(), ..sound.clone() }, GreetingError::Nonce);
        refused(v1::PeerHello { broker_id: "b".into(), ..sound.clone() }, GreetingError::SameId { id: id("b") });
        refused(
            v1::PeerHello { namespace: "m".into(), ..sound.clone() },
            GreetingError::OtherNamespace { own: "n".into(), other: "m".into() },
        );
        refused(
            v1::PeerHello { cluster_id: "other".into(), ..sound },
            GreetingError::OtherCluster { own: "cluster".into(), other: "other".into() },
        );
    }

    #[test]
    fn a_certificate_speaks_for_the_server_it_names_and_no_other() {
        let nonce = Nonce::fresh().unwrap();
        let trust = Trust { secret: None, certificates: true };
        check_hello(&hello(&nonce), &trust, Identity::new(liftbridge_auth::Source::Certificate, "a"), None);
        for shown in [Identity::new(liftbridge_auth::Source::Certificate, "c"), Identity::anonymous()] {
            let error = GreetingError::WrongCertificate { certificate: shown.clone(), claimed: id("a") };
            check_hello(&hello(&nonce), &trust, shown, Some(error));
        }
    }

    #[test]
    fn the_secret_is_proven_once_and_on_the_connection_it_was_asked_for() {
        let (nonce, trust, local) = (Nonce::fresh().unwrap(), with_secret(TEXT), local());
        let session = Session::new(Identity::anonymous());
        let answer = session.on_hello(&local, &trust, &hello(&nonce), Nonce::fresh().unwrap()).unwrap();
        assert_eq!(session.caller(), None, "a greeting alone proves nothing");
        let own = proof(Side::Called, TEXT, &nonce, &answer);
        let proof = proof(Side::Caller, TEXT, &nonce, &answer);
        assert_eq!(session.on_proof(&local, &trust, &proof), Ok(own));
        assert_eq!(session.caller(), Some(&id("a")));
        assert_eq!(session.on_proof(&local, &trust, &proof), Err(GreetingError::OutOfOrder));

        // An attacker has recorded the greeting and repeats it on another connection.
        let replayed = Session::new(Identity::anonymous());
        assert_eq!(replayed.on_proof(&local, &trust, &proof), Err(GreetingError::OutOfOrder));
        let replayed = Session::new(Identity::anonymous());
        replayed.on_hello(&local, &trust, &hello(&nonce), Nonce::fresh().unwrap()).unwrap();
        assert_eq!(replayed.on_proof(&local, &trust, &proof), Err(wrong_proof()));
        assert_eq!(replayed.caller(), None);
    }

    #[test]
    fn a_wrong_proof_is_the_last_of_its_connection() {
        let (nonce, trust, local) = (Nonce::fresh().unwrap(), with_secret(TEXT), local());
        let session = Session::new(Identity::anonymous());
        let answer = session.on_hello(&local, &trust, &hello(&nonce), Nonce::fresh().unwrap()).unwrap();
        let wrong = proof(Side::Caller, "another horse battery staple", &nonce, &answer);
        assert_eq!(session.on_proof(&local, &trust, &wrong), Err(wrong_proof()));
        let right = proof(Side::Caller, TEXT, &nonce, &answer);
        assert_eq!(session.on_proof(&local, &trust, &right), Err(GreetingError::OutOfOrder));
        assert_eq!(session.caller(), None);
    }

    #[test]
    fn the_proof_of_the_called_server_is_no_proof_of_the_caller() {
        let (nonce, trust, local) = (Nonce::fresh().unwrap(), with_secret(TEXT), local());
        let session = Session::new(Identity::anonymous());
        let answer = session.on_hello(&local, &trust, &hello(&nonce), Nonce::fresh().unwrap()).unwrap();
        let called = proof(Side::Called, TEXT, &nonce, &answer);
        assert_eq!(session.on_proof(&local, &trust, &called), Err(wrong_proof()));
    }

    #[test]
    fn a_peer_that_has_proven_nothing_learns_nothing_that_depends_on_the_secret() {
        let (nonce, fresh) = (Nonce::fresh().unwrap(), Nonce::fresh().unwrap());
        let [one, other] = [TEXT, "another horse battery staple"].map(|text| {
            let session = Session::new(Identity::anonymous());
            session.on_hello(&local(), &with_secret(text), &hello(&nonce), fresh).unwrap()
        });
        assert_eq!(one, other);
    }

    #[test]
    fn no_peer_is_greeted_before_the_server_knows_its_own_id() {
        let session = Session::new(Identity::anonymous());
        let local = LocalPeer::new("n".to_owned());
        let answer =
            session.on_hello(&local, &Trust::default(), &hello(&Nonce::fresh().unwrap()), Nonce::fresh().unwrap());
        assert_eq!(answer, Err(GreetingError::NotReady));
    }
}
