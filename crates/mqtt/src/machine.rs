//! The protocol of one connection after its CONNECT, as a state machine without I/O.
//!
//! A packet or an outcome comes in. [`Effect`]s go out, such as "append" or "save", and the bytes to send. For example,
//! a PUBLISH with QoS 1 gives [`Effect::Append`], and its outcome gives the bytes of a PUBACK. The folder `scripts` has
//! whole exchanges. A number such as [MQTT-4.3.2-4] names a statement of the standard MQTT 5.
//!
//! | file | job |
//! |---|---|
//! | `publishing` | the client's messages, from PUBLISH to their acks |
//! | `subscribing` | SUBSCRIBE and UNSUBSCRIBE |
//! | `delivering` | the messages for the client, from their PUBLISH to its acks |
//! | `retained`, `owed_retained` | the retained messages for new subscriptions |
//! | `saving` | what a save contains, and which packets wait for it |
//! | `system_topics` | the topics that begin with `$` |

mod delivering;
mod owed_retained;
mod publishing;
mod retained;
mod saving;
#[cfg(test)]
mod scripts;
mod subscribing;
pub(crate) mod system_topics;

use std::collections::VecDeque;

use bytes::Bytes;
use liftbridge_mqtt_state::{
    AppendAttempt, ConnectionId, Filter, PacketId, PartitionKey, PartitionOffset, Positions, SessionKey, SessionState,
    TopicMessage, WillChoice,
};
use liftbridge_types::Timestamp;

use self::delivering::Deliveries;
pub(crate) use self::delivering::{DeliveryStep, SharedOutcome, Skipped};
use self::owed_retained::OwedRetained;
use self::publishing::Publishes;
pub(crate) use self::publishing::{ALIAS_MAX, RECEIVE_MAX, Stored};
use self::saving::Saves;
pub(crate) use self::saving::{Progress, Save, SaveCause, SaveScope};
use self::subscribing::Subscribing;
use crate::config::ConnectionConfig;
use crate::packet::{Encoder, Packet};
use crate::refusal::{Reason, Refusal};

/// What the machine asks its server, which answers at once.
pub(crate) trait Server {
    fn now(&self) -> Timestamp;
    /// These two record nothing.
    fn may_publish(&self, subject: &str) -> bool;
    fn may_receive(&self, subject: &str) -> bool;
    /// These two record a denial.
    fn check_publish(&self, subject: &str) -> Result<(), Refusal>;
    fn check_subscribe(&self, subject: &str) -> Result<(), Refusal>;
    /// Takes memory and quota for a filter, until [`Effect::RemoveFilters`].
    fn reserve_filter(&mut self, filter: &Filter) -> Result<(), Refusal>;
    /// Whether there is this much memory for the packet ids of QoS 2.
    fn reserve_unreleased(&mut self, bytes: usize) -> bool;
    /// The partition for new messages of a topic.
    fn partition_of(&self, topic: &str) -> Option<PartitionKey>;
    fn granted_expiry(&self, wanted_seconds: u32) -> u32;
    /// Whether messages from before these offsets may still come for the client.
    fn has_messages_before(&self, ends: &Positions) -> bool;
    /// Whether neither a quota, nor a failure, nor the socket holds back deliveries.
    fn can_deliver(&self) -> bool;
}

/// What the machine wants done. Where there is an outcome, the comment names the method that takes it.
#[derive(Debug)]
pub(crate) enum Effect {
    /// Store a message: `on_appended`.
    Append(Append),
    /// Packets wait for a save: `begin_save`, and then `on_saved`.
    Save,
    /// Wait until the quota allows this many changes of queues: `on_changes_allowed`.
    AwaitChangesQuota(usize),
    /// Read the partitions of these new filters from now on: `on_filters_added`.
    AddFilters(Vec<Filter>),
    RemoveFilters(Vec<Filter>),
    /// Take messages from the queues of these shared subscriptions: `on_shares_joined`.
    JoinShares(Vec<Filter>),
    /// Read a page of retained messages: `on_retained_read`.
    ReadRetained {
        filter: Filter,
        after: String,
    },
    /// Read a message that is in flight: `on_read_again`.
    ReadAgain(Stale),
    /// The client has answered a message of a shared subscription with this reason code.
    SettleShared {
        packet_id: PacketId,
        code: u8,
    },
    /// Give NATS subscribers a message that is committed.
    Announce {
        subject: String,
        payload: Bytes,
    },
    Count(Event),
}

#[derive(Debug)]
pub(crate) struct Append {
    /// It counts the messages of the connection.
    pub(crate) number: usize,
    pub(crate) subject: String,
    pub(crate) message: TopicMessage,
    /// Only for QoS 2.
    pub(crate) attempt: Option<AppendAttempt>,
}

/// A message that an earlier connection has left in flight.
#[derive(Debug)]
pub(crate) enum Stale {
    Logged(PartitionOffset),
    /// The filter is its topic.
    Retained(Filter),
}

/// What metrics, quotas and the log have to know.
#[derive(Debug)]
pub(crate) enum Event {
    /// A request that appends nothing.
    Request {
        bytes: usize,
    },
    Delivered {
        bytes: usize,
    },
    Skipped(Skipped),
    /// The rules have kept a message of this subject from the client.
    Withheld(String),
    Missed(u64),
    MessageRefused(Refusal),
    FilterRefused(Refusal),
    /// The client seems to expect a feature of another server.
    ForeignFeature(&'static str),
}

/// Why a connection ends.
#[derive(Debug)]
pub(crate) enum End {
    ByClient,
    ByServer(Refusal),
}

impl From<Refusal> for End {
    fn from(refusal: Refusal) -> Self {
        Self::ByServer(refusal)
    }
}

/// What the CONNECT has settled.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) key: SessionKey,
    pub(crate) connection: ConnectionId,
    pub(crate) is_bridge: bool,
    pub(crate) receive_max: u16,
    /// With 0, the session ends with the connection. Then no packet waits for a save.
    pub(crate) expiry_seconds: u32,
    pub(crate) will: WillChoice,
}

/// A packet that is not done yet. Only pings and acks may pass it.
#[derive(Debug)]
enum Unfinished {
    /// It has to wait for the effects of earlier packets.
    Waiting(Packet),
    /// A message with QoS 2 waits for the save with this number.
    Append {
        append: Append,
        packet_id: PacketId,
        save: u64,
    },
    Subscribe(Subscribing),
}

#[derive(Debug)]
pub(crate) struct Machine {
    config: ConnectionConfig,
    client: Client,
    /// Its positions are those of the last save.
    state: SessionState,
    /// The packets of this round.
    packets: Encoder,
    effects: VecDeque<Effect>,
    unfinished: Option<Box<Unfinished>>,
    publishes: Publishes,
    deliveries: Deliveries,
    retained: OwedRetained,
    saves: Saves,
}

impl Machine {
    /// Goes on with a session as the cluster has it. `ends` are the committed ends of its partitions.
    pub(crate) fn new(
        config: ConnectionConfig,
        client: Client,
        packets: Encoder,
        mut state: SessionState,
        ends: Positions,
    ) -> Self {
        let saves = Saves::new(&state);
        state.window.on_reconnect();
        Self {
            config,
            client,
            packets,
            effects: VecDeque::new(),
            unfinished: None,
            publishes: Publishes::default(),
            retained: OwedRetained::new(&state, ends.clone()),
            deliveries: Deliveries::new(&state, ends),
            saves,
            state,
        }
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) fn state(&self) -> &SessionState {
        &self.state
    }

    pub(crate) fn next_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// If not, it takes only the packets that [may overtake](crate::packet::may_overtake).
    pub(crate) fn takes_packets(&self) -> bool {
        self.unfinished.is_none() && self.publishes.has_room()
    }

    pub(crate) fn on_packet(&mut self, packet: Packet, server: &mut impl Server) -> Result<(), End> {
        if self.must_wait(&packet, server) {
            self.unfinished = Some(Box::new(Unfinished::Waiting(packet)));
            return Ok(());
        }
        match packet {
            Packet::Publish { id, alias, message } => self.on_publish(id, alias, message, server)?,
            Packet::PubRel { id } => self.on_pubrel(id),
            Packet::PubAck { id, code } => self.on_last_ack(id, code),
            Packet::PubRec { id, code } => self.on_pubrec(id, code),
            Packet::PubComp { id } => self.on_last_ack(id, 0),
            Packet::Subscribe { id, filters } => self.on_subscribe(id, filters, server)?,
            Packet::Unsubscribe { id, filters } => self.on_unsubscribe(id, filters),
            // A client gives up if the answer is late [MQTT-3.12.4-1], so it waits for no save.
            Packet::PingReq => self.saves.send_ahead(crate::packet::PINGRESP),
            Packet::Disconnect { code, session_expiry_seconds } => {
                return Err(self.on_disconnect(code, session_expiry_seconds, server));
            }
        }
        Ok(())
    }

    /// Whether [`Self::resume`] has something to do.
    pub(crate) fn can_resume(&self, server: &impl Server) -> bool {
        matches!(self.unfinished.as_deref(), Some(Unfinished::Waiting(packet)) if !self.must_wait(packet, server))
    }

    /// Takes the packet that has waited, if its time has come.
    pub(crate) fn resume(&mut self, server: &mut impl Server) -> Result<(), End> {
        let can_resume = self.can_resume(server);
        match self.unfinished.take_if(|_| can_resume).map(|unfinished| *unfinished) {
            Some(Unfinished::Waiting(packet)) => self.on_packet(packet, server),
            _ => Ok(()),
        }
    }

    fn must_wait(&self, packet: &Packet, server: &impl Server) -> bool {
        match packet {
            Packet::Publish { id, message, .. } => self.must_publish_wait(*id, message),
            // A client expects its earlier messages to be older than its subscription.
            Packet::Subscribe { filters, .. } => {
                self.has_unanswered() || self.is_sending_retained(filters.iter().map(|it| it.text.as_str()), server)
            }
            Packet::Unsubscribe { filters, .. } => self.is_sending_retained(filters.iter().map(String::as_str), server),
            _ => false,
        }
    }

    pub(crate) fn on_disconnect(&mut self, code: u8, expiry_seconds: Option<u32>, server: &impl Server) -> End {
        // Section 3.14.2.2.2.
        if !self.is_persistent() && expiry_seconds > Some(0) {
            return Reason::ProtocolError
                .because("a session without an expiry interval cannot get one at its end")
                .into();
        }
        if let Some(wanted) = expiry_seconds {
            self.client.expiry_seconds = server.granted_expiry(wanted);
        }
        // [MQTT-3.14.4-3]
        if code == 0 {
            self.client.will = WillChoice::Discard;
        }
        End::ByClient
    }

    fn is_persistent(&self) -> bool {
        self.client.expiry_seconds > 0
    }

    fn count(&mut self, event: Event) {
        self.effects.push_back(Effect::Count(event));
    }
}
