//! The terms of all connections, which can change while clients are connected: users and TLS settings, and the
//! information about this server and the cluster's other ones. Every connection is notified of a change.

use std::sync::Arc;

use tokio::sync::watch;

use crate::endpoint::authorization::Authorization;
use crate::endpoint::config::{EndpointConfig, EndpointTls};
use crate::endpoint::info::Info;

/// The terms that hold for all connections.
#[derive(Clone, Debug)]
pub(crate) struct Terms {
    pub(crate) info: Info,
    pub(crate) authorization: Authorization,
    /// `None` = connections are not encrypted.
    pub(crate) tls: Option<EndpointTls>,
}

/// The current terms.
#[derive(Debug)]
pub(crate) struct CurrentTerms(watch::Sender<Arc<Terms>>);

/// The terms as one connection knows them. It is notified of changes.
#[derive(Clone, Debug)]
pub(crate) struct KnownTerms {
    known: Arc<Terms>,
    current: watch::Receiver<Arc<Terms>>,
}

impl CurrentTerms {
    /// The terms at the start of an endpoint with this configuration and this INFO.
    pub(crate) fn new(config: &EndpointConfig, info: Info) -> Self {
        let (authorization, tls) = (config.authorization.clone(), config.tls.clone());
        Self(watch::Sender::new(Arc::new(Terms { info, authorization, tls })))
    }

    /// Changes the terms. `change` returns whether it has changed anything; only then are connections notified.
    pub(crate) fn change(&self, change: impl FnOnce(&mut Terms) -> bool) {
        self.0.send_if_modified(|terms| change(Arc::make_mut(terms)));
    }

    /// The current terms, with notifications of later changes.
    pub(crate) fn subscribe(&self) -> KnownTerms {
        let mut current = self.0.subscribe();
        let known = Arc::clone(&current.borrow_and_update());
        KnownTerms { known, current }
    }
}

impl KnownTerms {
    /// The terms that the connection has taken note of.
    pub(crate) fn known(&self) -> &Arc<Terms> {
        &self.known
    }

    /// The current terms. Does not change what [`KnownTerms::known`] returns.
    pub(crate) fn newest(&self) -> Arc<Terms> {
        Arc::clone(&self.current.borrow())
    }

    /// Waits for changed terms; `None` = the endpoint is gone, so there will be no more changes. Cancel safe.
    pub(crate) async fn changed(&mut self) -> Option<&Arc<Terms>> {
        self.current.changed().await.ok()?;
        self.known = Arc::clone(&self.current.borrow_and_update());
        Some(&self.known)
    }

    /// Returns when the server stops. Does not change what [`KnownTerms::known`] returns.
    pub(crate) async fn until_stopping(&self) {
        // An error means that the endpoint is gone, which counts as stopping.
        let _ = self.current.clone().wait_for(|terms| terms.info.is_stopping).await;
    }
}
