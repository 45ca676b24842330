//! The names of producers: which there are, and taking them from their owners.

use liftbridge_proto::v1 as wire;
use liftbridge_types::Timestamp;

use crate::client::Client;
use crate::cluster::OperationsClient;
use crate::error::CallError;

/// A name of a producer, as the cluster keeps it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerNameInfo {
    /// The name.
    pub name: String,
    /// Whose share it counts towards, as in `user:ada` or `address:10.0.0.7`. Only a user owns its names.
    pub owner: Option<String>,
    /// The id in its stamps.
    pub id: u64,
    /// The epoch of the process that has opened it last.
    pub epoch: u32,
    /// When that was.
    pub opened_at: Timestamp,
}

/// Some names of producers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProducerNames<'a> {
    /// This one.
    One(&'a str),
    /// All of this owner. See [`ProducerNameInfo::owner`].
    AllOf(&'a str),
}

impl Client {
    /// All names of producers, sorted.
    ///
    /// # Errors
    /// When the call fails.
    pub async fn producer_names(&self) -> Result<Vec<ProducerNameInfo>, CallError> {
        let call = |mut it: OperationsClient, request| async move { it.list_producer_names(request).await };
        let info = |wire::ListedProducerName { name, owner, id, epoch, opened_at }| {
            let owner = Some(owner).filter(|owner| !owner.is_empty());
            ProducerNameInfo { name, owner, id, epoch, opened_at: Timestamp::from_nanos(opened_at) }
        };
        let mut all: Vec<ProducerNameInfo> = Vec::new();
        loop {
            let after = all.last().map(|last| last.name.clone()).unwrap_or_default();
            let page = self.call_upgraded(wire::ListProducerNamesRequest { after }, call).await?.names;
            if page.is_empty() {
                return Ok(all);
            }
            all.extend(page.into_iter().map(info));
        }
    }

    /// Gives names to another user, with their ids and sequences. Returns how many there were.
    ///
    /// # Errors
    /// `NOT_FOUND` if there is no such name.
    pub async fn give_producer_names(&self, names: ProducerNames<'_>, user: &str) -> Result<u32, CallError> {
        self.release_producer_names(names, Some(user.to_owned())).await
    }

    /// Removes names. A name that is opened again has a new id, and so no last sequence. Returns how many there were.
    ///
    /// # Errors
    /// `NOT_FOUND` if there is no such name.
    pub async fn free_producer_names(&self, names: ProducerNames<'_>) -> Result<u32, CallError> {
        self.release_producer_names(names, None).await
    }

    async fn release_producer_names(
        &self,
        names: ProducerNames<'_>,
        new_user: Option<String>,
    ) -> Result<u32, CallError> {
        let (name, all_of) = match names {
            ProducerNames::One(name) => (name.to_owned(), String::new()),
            ProducerNames::AllOf(owner) => (String::new(), owner.to_owned()),
        };
        let call = |mut it: OperationsClient, request| async move { it.release_producer_names(request).await };
        Ok(self.call_upgraded(wire::ReleaseProducerNamesRequest { name, all_of, new_user }, call).await?.count)
    }
}
