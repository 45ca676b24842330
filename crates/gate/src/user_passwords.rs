//! Rotates the passwords of users, and sets them for clients that cannot send whole verifiers: browsers, and Kafka's
//! tools.

use std::sync::Arc;

use liftbridge_auth::{
    AccessChange, AccessRejection, Action, Password, RejectionKind, Rotation, Salt, ScramHash, UserWrite, Verifier,
    Verifiers, salted_verifiers,
};
use liftbridge_boxed::boxed;
use liftbridge_broker::{Broker, ChangeAccessError};

use crate::administration::{AccessError, Changed};
use crate::caller::Caller;
use crate::logins::queue_for;
use crate::needs::Need;
use crate::refusal::Refusal;

const MANAGE: Need<'_> = Need::on_cluster(Action::ManageUsers);

impl Caller {
    /// The salts that a user's next password should have.
    ///
    /// # Errors
    /// When the client lacks `ManageUsers`.
    pub fn salts_of(&self, name: &str) -> Result<Vec<Salt>, Refusal> {
        self.ask(MANAGE).map(|_| self.salts(name))
    }

    /// The same for the client's own password, which needs no right.
    pub fn own_salts(&self) -> Vec<Salt> {
        self.salts(&self.identity().name)
    }

    fn salts(&self, name: &str) -> Vec<Salt> {
        self.0.gate.state().passwords_of(name, self.gate().cluster_time()).salts()
    }

    /// Sets a user's password, and keeps the old one valid for a while.
    ///
    /// # Errors
    /// See [`AccessError`].
    #[boxed]
    pub async fn rotate_password(&self, broker: &Broker, rotation: Rotation) -> Result<Changed, AccessError> {
        self.confirm(&MANAGE)?;
        let Rotation { name, verifiers, overlap } = rotation;
        // By a wrong clock, the overlap would be over at once or last too long.
        let unknown = || Refusal::Unavailable("the servers have not agreed on the time yet".to_owned());
        let ends_at = broker.confirmed_time().ok_or_else(unknown)?.plus(overlap);
        self.change_access(broker, AccessChange::RotatePassword { name, verifiers, ends_at }).await
    }

    /// Creates a user, or sets its password.
    ///
    /// # Errors
    /// See [`AccessError`].
    #[boxed]
    pub async fn put_password(
        &self,
        broker: &Broker,
        name: Arc<str>,
        password: Password,
        write: UserWrite,
    ) -> Result<Changed, AccessError> {
        // The right comes first, because the verifiers take milliseconds.
        self.confirm(&MANAGE)?;
        let (place, iterations) =
            (queue_for(&self.gate().logins.derivations).await?, self.gate().config.scram_iterations);
        let salts = self.salts(&name);
        let deriving = tokio::task::spawn_blocking(move || {
            (salted_verifiers(&password, &salts, &rand::random(), iterations), place).0
        });
        let verifiers = deriving.await.map_err(|_| Refusal::Unavailable("the server is stopping".to_owned()))?;
        self.change_access(broker, AccessChange::PutUser { name, verifiers, write }).await
    }

    /// Sets or removes a user's verifier for one mechanism. The other one stays, as in Kafka. A user exists for as long
    /// as it has one.
    ///
    /// # Errors
    /// See [`AccessError`].
    #[boxed]
    pub async fn put_verifier(
        &self,
        broker: &Broker,
        name: Arc<str>,
        hash: ScramHash,
        verifier: Option<Verifier>,
    ) -> Result<Changed, AccessError> {
        self.confirm(&MANAGE)?;
        let user = self.0.gate.state().users.get(&name).cloned();
        let known = |hash| user.as_ref()?.verifiers.get(hash).cloned();
        if verifier.is_none() && known(hash).is_none() {
            let text = format!("the user has no password for {}", hash.mechanism());
            return Err(ChangeAccessError::Rejected(AccessRejection { kind: RejectionKind::NotFound, text }).into());
        }
        let write = user.as_ref().map_or(UserWrite::Create, |user| UserWrite::ReplaceVersion(user.version));
        let change = match Verifiers::of_each(|each| if each == hash { verifier.clone() } else { known(each) }) {
            Some(verifiers) => AccessChange::PutUser { name, verifiers, write },
            None => AccessChange::RemoveUser(name),
        };
        self.change_access(broker, change).await
    }
}
