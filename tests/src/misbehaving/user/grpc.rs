//! The well-behaved user at the gRPC API.

use bytes::Bytes;
use tonic::Request;

use crate::api::{self, Client};
use crate::misbehaving::Failure;
use crate::misbehaving::listeners::{Listeners, Login};
use crate::misbehaving::site::ORDERS;

pub(super) struct GrpcLink {
    client: Client,
    login: Option<Login>,
}

impl GrpcLink {
    pub(super) async fn open(listeners: &Listeners, login: Option<Login>) -> Result<Self, Failure> {
        Ok(Self { client: Client::new(listeners.channel().await?), login })
    }

    /// Publishes a value, and returns what a subscription reads at its offset.
    pub(super) async fn exchange(&mut self, value: &str) -> Result<Bytes, Failure> {
        let publish = self.request(api::publish(ORDERS, 0, value))?;
        let offset = self.client.publish(publish).await?.into_inner().ack.ok_or("no ack")?.offset;
        let subscribe = self.request(api::offsets(ORDERS, 0, offset, offset))?;
        let mut messages = self.client.subscribe(subscribe).await?.into_inner();
        // The first message only says that the subscription has begun.
        messages.message().await?;
        let message = messages.message().await?.ok_or("the subscription has ended")?;
        // The server ends the call at the last offset, with a status that says so.
        let _ = messages.message().await;
        Ok(message.value)
    }

    fn request<T>(&self, message: T) -> Result<Request<T>, Failure> {
        let mut request = Request::new(message);
        if let Some(login) = self.login {
            request.metadata_mut().insert("authorization", login.basic().parse()?);
        }
        Ok(request)
    }
}
