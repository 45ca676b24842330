//! The rights for what needs attention, for charts, and for the list of clients. Every user may ask, and gets what its
//! rights allow.

use liftbridge_auth::{Action, Authorized, Resource};
use liftbridge_boxed::boxed;
use liftbridge_broker::{Attention, Broker, ClientQuery, CloseClient, FoundClients, Viewer};

use crate::caller::Caller;
use crate::needs::{Change, Need, NeedsRights, shortened};
use crate::refusal::Refusal;

impl Viewer for Caller {
    fn may_on_cluster(&self, action: Action) -> bool {
        self.may(Need::on_cluster(action))
    }

    fn may_describe(&self, reader: &str) -> bool {
        self.may(Need::on(Action::DescribeConsumerGroups, reader))
    }

    fn sees_stream(&self, name: &str) -> bool {
        self.sees(Resource::stream(name))
    }

    fn sees_figures_of(&self, stream: &str) -> bool {
        self.sees_figures(Resource::stream(stream))
    }

    fn may_read_stream(&self, name: &str) -> bool {
        self.may(Need::on(Action::Subscribe, name))
    }
}

impl Caller {
    /// What needs attention, as far as the client may see it.
    ///
    /// # Errors
    /// When the client is not logged in.
    #[boxed]
    pub async fn attention(&self, broker: &Broker) -> Result<Attention, Refusal> {
        Ok(broker.admin().attention(&self.ask(Need::on_cluster(Action::FetchMetadata))?, self).await)
    }

    /// The connections that have this text in their description. Without `Diagnose`, a user gets only its own.
    ///
    /// # Errors
    /// When the client is not logged in, and lacks that right.
    #[boxed]
    pub async fn list_clients(&self, broker: &Broker, find: String) -> Result<FoundClients, Refusal> {
        let sees_only_own = !self.may_on_cluster(Action::Diagnose) && !self.identity().is_anonymous();
        self.ask(Need::on_cluster(if sees_only_own { Action::FetchMetadata } else { Action::Diagnose }))?;
        let query = ClientQuery { find, owner: sees_only_own.then(|| self.owner().as_str().to_owned()) };
        Ok(broker.admin().list_clients(Authorized::by_gate(query, self.owner())).await)
    }
}

impl NeedsRights for CloseClient {
    fn need(&self) -> Need<'_> {
        Need::on_cluster(Action::MaintainCluster)
    }

    fn call(&self) -> &'static str {
        "CloseClient"
    }
}

impl Change for CloseClient {
    fn details(&self) -> String {
        format!("connection={}", shortened(&self.id))
    }
}
