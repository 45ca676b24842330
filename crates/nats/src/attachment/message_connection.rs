//! The connection over which messages come from the NATS servers. This module connects again when it breaks, makes
//! every subscription at the server, and tracks which ones the server has confirmed.
//!
//! The connection is parsed here and not by the client library. The library closes its connection when it gets a
//! header or a subject that it cannot parse. Then one malformed message of any publisher would cost all streams the
//! messages that come while it reconnects.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Buf as _;
use futures_util::future::FutureExt as _;
use liftbridge_broker::SubjectSubscribers;
use liftbridge_types::StreamId;
use tokio::time::{Instant, interval_at};

use super::arrivals::Arrivals;
use super::command_buffer::{CommandBuffer, Lost};
use super::connect::PING_INTERVAL;
use super::connection_state::{ConnectionKind, ConnectionState};
use super::dial::{Connection, Greeting};
use super::dialer::Dialer;
use super::mailboxes::Mailboxes;
use super::reached::{ConnectedTo, Reached};
use super::server_line::{Malformed, ServerLine, Skipped, first_line};
use super::subscriptions::Subscriptions;
use crate::input::Input;
use crate::message_sink::Published;
use crate::words::CRLF;

/// The connection for messages, and its subscriptions.
pub(super) struct MessageConnection {
    dialer: Dialer,
    cluster_id: Arc<str>,
    connection_state: Arc<ConnectionState>,
    subscribers: SubjectSubscribers,
    subscriptions: Subscriptions,
    mailboxes: Mailboxes,
    /// Streams whose changed subscriptions are not confirmed yet.
    unconfirmed: BTreeSet<StreamId>,
    reached: Reached,
    arrivals: Arrivals,
    skipped: Skipped,
}

impl MessageConnection {
    /// Gets messages over the connections of this dialer.
    pub(super) fn new(
        dialer: Dialer,
        cluster_id: Arc<str>,
        connection_state: Arc<ConnectionState>,
        reached: Reached,
        arrivals: Arrivals,
        mailboxes: Mailboxes,
    ) -> Self {
        Self {
            dialer,
            cluster_id,
            connection_state,
            subscribers: reached.subject_subscribers(),
            subscriptions: Subscriptions::default(),
            mailboxes,
            unconfirmed: BTreeSet::new(),
            reached,
            arrivals,
            skipped: Skipped::default(),
        }
    }

    /// Connects and processes messages, again and again. Returns if there will be no more connections.
    pub(super) async fn run(mut self) {
        while let Some(connected) = self.dialer.connect().await {
            let reason = match connected {
                Ok(connection) => {
                    self.connection_state.restore(ConnectionKind::In);
                    let Err(lost) = self.serve(connection).await;
                    self.reached.connect_to(ConnectedTo::Nothing);
                    lost.to_string()
                }
                Err(reason) => reason,
            };
            self.connection_state.lose(ConnectionKind::In, &reason);
            self.arrivals.hand_over();
            self.arrivals.all_stored().await;
        }
    }

    /// Processes the messages of one connection until it breaks.
    async fn serve(&mut self, connection: Connection) -> Result<std::convert::Infallible, Lost> {
        let Connection { stream, mut input, others, cluster_id } = connection;
        self.dialer.advertise(&others);
        let is_own_endpoint = cluster_id.is_some_and(|id| *id == *self.cluster_id);
        self.reached.connect_to(if is_own_endpoint { ConnectedTo::OwnEndpoint } else { ConnectedTo::Outside });
        let (mut reader, mut writer) = tokio::io::split(stream);
        let mut commands = self.introduce();
        self.skipped = Skipped::default();
        // Bytes after the login may already be in the buffer.
        self.take_in(&mut input, &mut commands)?;
        let mut ticks = interval_at(Instant::now() + PING_INTERVAL, PING_INTERVAL);
        loop {
            // Each of these futures is cancel safe.
            tokio::select! {
                read = input.read(&mut reader) => match read? {
                    true => self.take_in(&mut input, &mut commands)?,
                    false => return Err(Lost::Closed),
                },
                () = self.arrivals.go_on() => {}
                said = commands.say(&mut writer), if commands.has_words() => said?,
                changed = self.subscribers.changed() => {
                    self.renew(&changed, &mut commands);
                    commands.ask();
                }
                _ = ticks.tick() => {
                    input.rest();
                    if commands.on_tick()? {
                        self.dialer.hold();
                    }
                    if !self.reached.is_by_own_endpoint() {
                        self.subscriptions.try_again(&mut commands);
                    }
                }
            }
        }
    }

    /// The first lines to a server: all subscriptions, and a PING that confirms them.
    fn introduce(&mut self) -> CommandBuffer {
        // At the beginning this returns all existing streams, if there are any.
        let changed = self.subscribers.changed().now_or_never().unwrap_or_default();
        // The lines about changes go into an unused `CommandBuffer`, because all subscriptions are made below.
        self.renew(&changed, &mut CommandBuffer::default());
        let mut commands = CommandBuffer::default();
        self.mailboxes.tell_all(&mut commands);
        match self.reached.is_by_own_endpoint() {
            true => self.subscriptions.tell_none(),
            false => self.subscriptions.tell_all(&mut commands),
        }
        self.unconfirmed.append(&mut self.subscriptions.streams());
        commands.ask();
        commands
    }

    fn renew(&mut self, changed: &BTreeSet<StreamId>, commands: &mut CommandBuffer) {
        self.reached.doubt(changed);
        for stream in changed {
            let told = (!self.reached.is_by_own_endpoint()).then_some(&mut *commands);
            self.subscriptions.renew(*stream, self.subscribers.of(*stream), told);
            if self.subscribers.knows(*stream) {
                self.unconfirmed.insert(*stream);
            } else {
                self.arrivals.forget(*stream);
            }
        }
        self.connection_state.note_refusal(self.subscriptions.trouble());
    }

    fn on_pong(&mut self, commands: &mut CommandBuffer) {
        if let Some(answered) = commands.on_pong() {
            self.mailboxes.on_answer(&answered);
            if self.subscriptions.on_answer(answered) {
                self.connection_state.note_refusal(self.subscriptions.trouble());
                commands.ask();
            }
        }
        if commands.is_confirmed() {
            let refused = self.subscriptions.refused_streams();
            let (unconfirmed, confirmed) =
                std::mem::take(&mut self.unconfirmed).into_iter().partition(|stream| refused.contains(stream));
            self.unconfirmed = unconfirmed;
            self.reached.confirm(confirmed);
        }
    }

    /// Handles all complete lines and messages that the server has sent.
    fn take_in(&mut self, input: &mut Input, commands: &mut CommandBuffer) -> Result<(), Malformed> {
        commands.on_heard();
        let mut read = input.take();
        self.skipped.take_from(&mut read);
        while let Some((line, line_length)) = first_line(&read)? {
            let mut length = line_length;
            match ServerLine::read(&line)? {
                ServerLine::Message(message) if message.is_too_large() => {
                    self.arrivals.skip(&message);
                    self.skipped.begin(&message);
                    drop(line);
                    read.advance(line_length);
                    self.skipped.take_from(&mut read);
                    continue;
                }
                ServerLine::Message(message) => {
                    let end = line_length + message.length;
                    let Some(behind) = read.get(end..end + CRLF.len()) else { break };
                    if behind != CRLF {
                        return Err(Malformed);
                    }
                    length = end + CRLF.len();
                    let payload_at = line_length + message.headers_length.unwrap_or(0);
                    let published = Published {
                        subject: message.subject,
                        reply: message.reply,
                        headers: message.headers_length.map(|_| read.slice(line_length..payload_at)),
                        payload: read.slice(payload_at..end),
                    };
                    match self.subscriptions.subscriber(message.subscription) {
                        Some(subscriber) => self.arrivals.take(subscriber, published),
                        None => self.mailboxes.take(message.subscription, &published),
                    }
                }
                ServerLine::Ping => commands.pong(),
                ServerLine::Pong => self.on_pong(commands),
                ServerLine::Info(json) => self.dialer.advertise(&Greeting::read(json)?.connect_urls),
                ServerLine::Refusal(reason) if commands.on_refusal(reason) => {}
                ServerLine::Refusal(reason) => {
                    self.connection_state.on_refusal(reason);
                    // The server may have ended subscriptions because a permission was withdrawn.
                    self.subscriptions.doubt_all();
                }
                ServerLine::Other => {}
            }
            drop(line);
            read.advance(length);
        }
        self.arrivals.hand_over();
        input.put_back(read);
        Ok(())
    }
}
