//! Faults that make correct servers look broken. Each shows that a rule about MQTT can fail.

/// A planted fault. Most are in the wire between a client and its server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MqttFault {
    /// The wire acknowledges a PUBLISH to its publisher, and drops it.
    FalseAck,
    /// The wire acknowledges the delivery of a reading to the server, and drops it.
    LostDelivery,
    /// The wire clears the RETAIN flag of deliveries, so old messages pass for new ones.
    OldDelivery,
    /// The wire doubles a QoS 2 message on its way to the server.
    DoublePublish,
    /// The wire doubles a QoS 2 message on its way to a subscriber.
    DoubleDelivery,
    /// The wire reverses the messages that a publisher sends together.
    Reordering,
    /// A late save of an earlier connection gets the id of the present one.
    UnfencedSave,
    /// The wire removes the will from CONNECT.
    LostWill,
    /// The wire publishes a copy of the will after CONNECT.
    DoubleWill,
    /// The wire drops DISCONNECT.
    LostDisconnect,
    /// The wire clears the RETAIN flag of publishes.
    LostRetain,
    /// The same only in a resumed session, so that an older value stays retained.
    StaleRetain,
    /// The wire repeats a delivery as a retained message, and then the delivery before it.
    ValueGoesBack,
    /// Each retained value in the table is read as the first one of its topic.
    StaleTable,
    /// No client of a server gets a packet while one of them is stalled.
    HeadOfLineBlocking,
    /// The server of a stalled subscriber claims memory for each message.
    UnboundedBuffer,
    /// The wire makes every session persistent.
    LeakedSession,
    /// Each record of the two tables is read with a key of its own.
    FreshKeys,
}

impl MqttFault {
    const ALL: [Self; 18] = [
        Self::FalseAck,
        Self::LostDelivery,
        Self::OldDelivery,
        Self::DoublePublish,
        Self::DoubleDelivery,
        Self::Reordering,
        Self::UnfencedSave,
        Self::LostWill,
        Self::DoubleWill,
        Self::LostDisconnect,
        Self::LostRetain,
        Self::StaleRetain,
        Self::ValueGoesBack,
        Self::StaleTable,
        Self::HeadOfLineBlocking,
        Self::UnboundedBuffer,
        Self::LeakedSession,
        Self::FreshKeys,
    ];
}

impl std::str::FromStr for MqttFault {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|fault| format!("{fault:?}") == name);
        found.ok_or_else(|| format!("there is no fault `{name}`: choose one of {:?}", Self::ALL))
    }
}
