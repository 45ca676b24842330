//! The master keys of the servers. The client asks each server for its own keys.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use liftbridge_proto::v1 as wire;

use crate::client::Client;
use crate::cluster::{Address, AdminClient};
use crate::error::CallError;

/// What the servers do with their master keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeysChange {
    /// Nothing. They only report them.
    #[default]
    Nothing,
    /// The servers read their keys again. They use the last key for new files.
    ReadAgain,
    /// Files that use an older master key switch to the current one.
    Rewrap,
}

/// The master keys of one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerKeys {
    /// The id of the server.
    pub server: String,
    /// The names of its keys. It uses the last one for new files.
    pub master_keys: Vec<String>,
    /// How many files need each key. Includes keys that the server does not have.
    pub in_use: BTreeMap<String, u64>,
    /// How many files have switched to the current key.
    pub rewrapped: u64,
    /// The files that the server could not check. Only the first ones are listed.
    pub failures: Vec<String>,
}

impl Client {
    /// Reports the master keys of every server, after the given `change`. There is one answer per server, ordered by
    /// id.
    ///
    /// # Errors
    /// When no broker returns the list of servers.
    pub async fn master_keys(&self, change: KeysChange) -> Result<Vec<Result<ServerKeys, CallError>>, CallError> {
        let mut brokers = self.fetch_metadata(&[]).await?.brokers;
        brokers.sort_by(|a, b| a.id.cmp(&b.id));
        let asked =
            brokers.iter().map(|broker| self.master_keys_at(self.router().cache().address_of_broker(broker), change));
        Ok(join_all(asked).await)
    }

    async fn master_keys_at(&self, address: Address, change: KeysChange) -> Result<ServerKeys, CallError> {
        let change = match change {
            KeysChange::Nothing => wire::KeysChange::Nothing,
            KeysChange::ReadAgain => wire::KeysChange::ReadAgain,
            KeysChange::Rewrap => wire::KeysChange::Rewrap,
        };
        let request = wire::MasterKeysRequest { change: change.into() };
        let call = self.router().call_at(&address, request, |mut admin: AdminClient, request| async move {
            admin.master_keys(request).await
        });
        let told = call.await?;
        Ok(ServerKeys {
            server: told.answered_by,
            master_keys: told.master_keys,
            in_use: told.in_use.into_iter().collect(),
            rewrapped: told.rewrapped,
            failures: told.failures,
        })
    }
}
