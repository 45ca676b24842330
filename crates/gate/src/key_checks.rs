//! The check of a stream's keys, for a client that publishes there.

use std::time::Duration;

use liftbridge_auth::{Action, Authorized};
use liftbridge_boxed::boxed;
use liftbridge_broker::{Broker, StreamOutline};
use liftbridge_types::Offset;

use crate::caller::Caller;
use crate::needs::Need;

/// A person waits for the warning, and has perhaps just started a producer.
const MANUAL_AGE_MAX: Duration = Duration::from_millis(250);
/// The answer to a program waits for the check, so few of its requests may cause one.
const ROUTINE_AGE_MAX: Duration = Duration::from_mins(1);

impl Caller {
    /// The warning for a person who is about to publish keys to this stream. It names no key, so it needs no right to
    /// read. A client that may not publish there gets none, and nothing is recorded: its publish will be.
    #[boxed]
    pub async fn key_warning(&self, broker: &Broker, stream: &str) -> Option<String> {
        let request = self.to_check_keys(stream)?;
        let stream = broker.reading().outline(&request, stream).await.ok()?;
        broker.reading().check_keys(&request, &stream, MANUAL_AGE_MAX, &|_| None).await
    }

    /// The same for a program that has just published keys, from the offset `own_start` of each partition on.
    #[boxed]
    pub async fn key_warning_after(
        &self,
        broker: &Broker,
        stream: &StreamOutline,
        own_start: &(dyn Fn(u32) -> Option<Offset> + Sync),
    ) -> Option<String> {
        let request = self.to_check_keys(stream.name.as_str())?;
        broker.reading().check_keys(&request, stream, ROUTINE_AGE_MAX, own_start).await
    }

    fn to_check_keys(&self, stream: &str) -> Option<Authorized<()>> {
        self.may(Need::on(Action::Publish, stream)).then(|| Authorized::by_gate((), self.owner()))
    }
}
