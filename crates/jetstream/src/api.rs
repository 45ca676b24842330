//! The API as the server starts and stops it, and as the broker calls it.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use liftbridge_auth::Owner;
use liftbridge_broker::{Broker, JetStreamService, KeyPage, KeySearch, Queue, SweepCause};
use liftbridge_nats::{ApiSession, Subscribers};
use liftbridge_queues::Exhausted;

use crate::questions::{ListKeys, RemoveFinished};
use crate::service::Service;
use crate::session::Session;
use crate::{advisories, questions, supervisor};

/// JetStream's API on one server. When it is dropped, its tasks end. The messages that clients have not acknowledged
/// come again.
#[derive(Debug)]
pub struct JetStream {
    service: Arc<Service>,
}

impl JetStream {
    /// Starts the API. Every server of a cluster runs it, because any of them may lead a stream. A server without the
    /// NATS endpoint has no `subscribers`.
    pub fn start(broker: Broker, subscribers: Option<Subscribers>) -> Arc<Self> {
        let service = Arc::new(Service::new(broker, subscribers));
        service.spawn(supervisor::run(Arc::clone(&service)));
        let api = Arc::new(Self { service });
        api.service.broker.jetstream().serve(Arc::<Self>::downgrade(&api));
        api
    }

    /// The API for one more client.
    pub fn session(&self) -> Box<dyn ApiSession> {
        Box::new(Session::new(Arc::clone(&self.service)))
    }
}

impl Drop for JetStream {
    fn drop(&mut self) {
        self.service.stopped.cancel();
    }
}

impl JetStreamService for JetStream {
    fn answer(&self, question: Bytes) -> BoxFuture<'_, Bytes> {
        Box::pin(questions::answer(&self.service, question))
    }

    fn advise<'a>(&'a self, consumer: &'a Queue, exhausted: Vec<Exhausted>) -> BoxFuture<'a, ()> {
        Box::pin(advisories::of_exhausted(&self.service, consumer, exhausted))
    }

    fn remove_finished<'a>(&'a self, consumer: &'a Queue) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async {
            let streams = self.service.broker.jetstream();
            let Some(stream) = consumer.streams.keys().find_map(|name| streams.stream(name.as_str())) else {
                return Ok(());
            };
            let question = RemoveFinished::new(stream.id, SweepCause::Change);
            self.service.ask_leader(stream.id, None, &question).await.map_err(|error| error.description)
        })
    }

    fn list_keys<'a>(&'a self, owner: &'a Owner, search: KeySearch) -> BoxFuture<'a, Result<KeyPage, String>> {
        Box::pin(async move {
            let keys = self.service.ask_leader(search.bucket.stream, Some(owner), &ListKeys::of(search)).await;
            keys.map(KeyPage::from).map_err(|error| error.description)
        })
    }
}
