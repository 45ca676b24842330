//! The requests of clients of the registry, and those of a publisher on a stream with a check.

use std::time::Duration;

use liftbridge_broker::{Publish, PublishError, PublishReply, Publisher};
use liftbridge_schemas::{Change, Code, Registration};
use liftbridge_types::{AckPolicy, Message, SchemaName};

use super::Client;
use crate::cluster::checkers::{Draft, Sample, Version};
use crate::cluster::words::{CHECKED, Said, SchemaTold};

impl Client {
    pub(in crate::cluster) async fn register(self, subject: &'static str, draft: Draft) {
        let asked = Registration::new(subject, draft.definition());
        match self.caller.register(&self.broker, asked).await {
            Ok(entry) => self.say(Said::Schema(SchemaTold::Registered(Version::of(&entry)))),
            Err(error) if error.code == Code::Incompatible => self.say(Said::Schema(SchemaTold::Incompatible)),
            Err(error) => tracing::debug!("the schema is not registered: {error}"),
        }
    }

    pub(in crate::cluster) async fn delete_subject(self, subject: &'static str) {
        for is_permanent in [false, true] {
            let change = Change::Delete { subject: subject.to_owned(), version: None, is_permanent };
            if let Err(error) = self.caller.change_schemas(&self.broker, change).await {
                tracing::debug!("the subject is not deleted: {error}");
            }
        }
    }

    pub(in crate::cluster) async fn look_up(self, id: i32) {
        let text = match self.caller.schema(&self.broker, &SchemaName::Id(id)).await {
            Ok(found) => Some(found.definition.text),
            Err(error) if error.code == Code::NoSchema => None,
            Err(_) => return,
        };
        self.say(Said::Schema(SchemaTold::Found { id, text }));
    }

    pub(in crate::cluster) async fn list_versions(self, server: u64, sent_at: Duration) {
        if let Ok(view) = self.caller.registry(&self.broker, None).await {
            let versions = view.all_after("", true).map(|entry| Version::of(&entry)).collect();
            self.say(Said::Schema(SchemaTold::Listed { server, sent_at, versions }));
        }
    }

    /// Publishes on one connection, without waiting for acks in between.
    pub(in crate::cluster) async fn publish_samples(self, samples: Vec<Sample>) {
        let (mut publisher, mut outcomes) = (Publisher::new(self.broker.clone()), Vec::new());
        for sample in &samples {
            let message = Message { key: None, value: sample.value().into(), headers: Vec::new() };
            let (reply, outcome) = PublishReply::one();
            outcomes.push(outcome);
            if let Some(waiting) =
                publisher.publish(self.admit(Publish::new(CHECKED.into(), 0, message, AckPolicy::All)), reply)
            {
                waiting.await;
            }
        }
        if let Some(waiting) = publisher.hand_over() {
            waiting.await;
        }
        let mut told = Vec::new();
        for (sample, outcome) in samples.into_iter().zip(outcomes) {
            told.push((sample, outcome.await.unwrap_or(Err(PublishError::Closed)).map(|acked| acked.offset)));
        }
        self.say(Said::Schema(SchemaTold::Published(told)));
    }
}
