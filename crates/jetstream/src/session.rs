//! Takes the calls, the pulls and the acks of one client.

use std::sync::Arc;

use bytes::Bytes;
use liftbridge_nats::{ApiClient, ApiError, ApiSession, Published, Waiting};

use crate::calls::Calling;
use crate::delivery::{Acks, Pulls};
use crate::protocol::acks::{Ack, AckSubject};
use crate::protocol::calls::{ApiSubject, Call};
use crate::protocol::json::REQUEST_BYTES_MAX;
use crate::protocol::status::Status;
use crate::service::Service;

const BYTES_PER_PERMIT: usize = 2048;
const PERMITS_PER_PAGE: usize = 16;

pub(crate) struct Session {
    service: Arc<Service>,
    acks: Acks,
    pulls: Pulls,
}

impl Session {
    pub(crate) fn new(service: Arc<Service>) -> Self {
        Self { acks: Acks::new(Arc::clone(&service)), pulls: Pulls::default(), service }
    }

    fn take_ack(&mut self, client: ApiClient<'_>, message: &Published<'_>) -> Result<(), Status> {
        let subject = AckSubject::parse(message.subject).ok_or_else(Status::no_responders)?;
        let unknown = || Status::new(400, "Bad Request - an ack is `+ACK`, `-NAK`, `+WPI`, `+TERM` or `+NXT`");
        match (Ack::parse(&message.payload).ok_or_else(unknown)?, message.reply) {
            (ack @ Ack::DoneAndPull(request), Some(inbox)) => {
                self.acks.take(client.caller, &subject, ack, None)?;
                self.pulls.take(&self.service, client.caller, subject.consumer, request, inbox)
            }
            (ack, inbox) => self.acks.take(client.caller, &subject, ack, inbox),
        }
    }

    fn take_call(&mut self, client: ApiClient<'_>, message: &Published<'_>) -> Result<(), Status> {
        match (ApiSubject::parse(message.subject), message.reply) {
            (ApiSubject::FlowControl, _) => self.service.flow_questions.on_reply(message.subject),
            (ApiSubject::Pull(consumer), Some(inbox)) => {
                self.pulls.take(&self.service, client.caller, consumer, &message.payload, inbox)?;
            }
            (ApiSubject::Pull(_) | ApiSubject::DirectGet { .. }, None) => {}
            (ApiSubject::Call(_) | ApiSubject::DirectGet { .. }, _) => self.start_call(client, message)?,
        }
        Ok(())
    }

    /// Calls run beside each other, so that one that waits for a leader does not hold up the connection.
    fn start_call(&self, client: ApiClient<'_>, message: &Published<'_>) -> Result<(), Status> {
        let calling = Calling {
            service: Arc::clone(&self.service),
            caller: client.caller.clone(),
            permissions: Arc::clone(client.permissions),
        };
        let pool = &self.service.running_calls;
        let owner = Some(client.caller.owner());
        let request_bytes = message.payload.len().min(REQUEST_BYTES_MAX + 1);
        let Some(permit) = pool.try_take(owner, permits_for(ApiSubject::parse(message.subject), request_bytes)) else {
            let refusal = ApiError::full(pool.refuse(owner));
            let ApiSubject::Call(call) = ApiSubject::parse(message.subject) else { return Err(Status::of(&refusal)) };
            calling.send_answer(call, Err(refusal), message.reply);
            return Ok(());
        };
        let subject = message.subject.to_owned();
        let inbox = message.reply.map(str::to_owned);
        // A copy does not keep the connection's buffer in memory. One byte too many is enough for the refusal.
        let request = Bytes::copy_from_slice(&message.payload[..request_bytes]);
        self.service.spawn_for(client.turns, async move {
            match (ApiSubject::parse(&subject), inbox.as_deref()) {
                (ApiSubject::Call(call), inbox) => calling.answer(call, &request, inbox).await,
                (ApiSubject::DirectGet { stream, subject }, Some(inbox)) => {
                    calling.get_directly(stream, subject, &request, inbox).await;
                }
                _ => {}
            }
            drop(permit);
        });
        Ok(())
    }
}

/// A call with a large request, or whose answer can be large, counts as several.
fn permits_for(subject: ApiSubject<'_>, request_bytes: usize) -> usize {
    let has_page = match subject {
        ApiSubject::Call(Call::StreamList | Call::ConsumerList(_)) => true,
        ApiSubject::Call(Call::StreamInfo(_)) => request_bytes > 0,
        _ => false,
    };
    request_bytes / BYTES_PER_PERMIT + if has_page { PERMITS_PER_PAGE } else { 1 }
}

impl ApiSession for Session {
    fn take(&mut self, client: ApiClient<'_>, message: Published<'_>) -> Option<Waiting> {
        let is_ack = AckSubject::is_one(message.subject);
        // A call must see the acks that were sent before it.
        let waiting = if is_ack && !self.acks.is_full() { None } else { self.acks.hand_over() };
        let taken = if is_ack { self.take_ack(client, &message) } else { self.take_call(client, &message) };
        if let (Err(status), Some(inbox)) = (taken, message.reply) {
            self.service.send(&status.to(inbox));
        }
        waiting
    }

    fn hand_over(&mut self) -> Option<Waiting> {
        self.acks.hand_over()
    }
}
