//! The login at the MQTT listener, and the well-behaved user's requests there.

use bytes::Bytes;
use liftbridge_test_mqtt_client::{Connect, Event, Message, Qos, Session};

use super::Failure;
use super::listeners::{Listeners, Login, Protocol, Socket};
use super::site::READINGS;
use crate::mqtt::MqttConnection;

/// A connection that the server has accepted.
pub(super) struct MqttLink {
    pub(super) connection: MqttConnection<Socket>,
    session: Session,
}

impl MqttLink {
    /// Connects, and subscribes to the well-behaved user's topic.
    pub(super) async fn open(listeners: &Listeners, login: Option<Login>) -> Result<Self, Failure> {
        let mut link = Self::over(listeners.connect(Protocol::Mqtt).await?, login).await?;
        link.session.subscribe(READINGS, Qos::AtLeastOnce);
        link.wait_for(Event::Subscribed { reason: Qos::AtLeastOnce as u8 }).await?;
        Ok(link)
    }

    /// Sends CONNECT, and waits for its CONNACK.
    pub(super) async fn over(socket: Socket, login: Option<Login>) -> Result<Self, Failure> {
        let mut link = Self { connection: MqttConnection::new(socket), session: Session::default() };
        link.session.connect(connect(login));
        link.wait_for(Event::Connected { session_present: false }).await?;
        Ok(link)
    }

    /// Publishes a value, waits for its PUBACK, and returns what the subscription has received.
    pub(super) async fn exchange(&mut self, value: &str) -> Result<Bytes, Failure> {
        self.session.publish(Message::new(READINGS, value, Qos::AtLeastOnce));
        let mut received = None;
        while received.is_none() || self.session.in_flight() > 0 {
            match self.connection.next_event(&mut self.session).await? {
                Event::Received(message) => received = Some(message.payload.into()),
                Event::Acknowledged(_) => {}
                Event::Refused { reason, .. } => return Err(format!("PUBACK has the code {reason:#04X}").into()),
                other => return Err(format!("unexpected {other:x?}").into()),
            }
        }
        Ok(received.unwrap_or_default())
    }

    async fn wait_for(&mut self, expected: Event) -> Result<(), Failure> {
        let event = self.connection.next_event(&mut self.session).await?;
        if event == expected { Ok(()) } else { Err(format!("{event:x?} instead of {expected:x?}").into()) }
    }
}

/// A CONNECT without a client id. The server assigns one, so each connection has its own session.
pub(super) fn connect(login: Option<Login>) -> Connect {
    Connect {
        clean_start: true,
        user: login.map(|login| login.name.to_owned()),
        password: login.map(|login| login.password.to_owned()),
        ..Connect::default()
    }
}
