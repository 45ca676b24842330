//! The sizes of a full run and of a quick run.

use std::time::Duration;

/// The size of every measurement.
#[derive(Clone, Copy, Debug)]
pub struct Scale {
    /// How often each side of a ratio is measured. The median counts.
    pub rounds: usize,
    /// Bytes of batches that are appended in a round, and the size of the log that is read. They fit into the page
    /// cache.
    pub log_bytes: u64,
    /// Size of the log that is compacted. A quarter of its messages remains.
    pub compacted_bytes: u64,
    /// Bytes of messages that a follower has to fetch after an outage.
    pub catch_up_bytes: u64,
    /// Partitions that each of three servers leads when one of them is killed.
    pub led_partitions: u32,
    /// Partitions of three servers that are all killed. The reference has a tenth of them.
    pub recovered_partitions: u32,
    /// Partitions of the cluster that the planner gets.
    pub planned_partitions: u32,
    /// How long a throttled move should take.
    pub move_time: Duration,
    /// How long a round of synced publishes takes.
    pub publish_time: Duration,
    /// Messages per connection in a round.
    pub grpc_messages: u64,
    /// Messages per NATS client in a round.
    pub nats_messages: u64,
    /// MQTT clients that get the same messages, and persistent sessions that return together.
    pub mqtt_subscribers: u32,
    /// Messages for others that are published while those sessions are away.
    pub mqtt_backlog: u64,
    /// Number of idle MQTT connections.
    pub mqtt_connections: u32,
    /// Their keep-alive, and how long they are observed.
    pub mqtt_keep_alive: Duration,
    /// Number of unused streams.
    pub idle_streams: u32,
    /// How many producers publish one message each to one partition.
    pub producers: u64,
    /// How many delayed messages wait in a queue.
    pub delayed_messages: u64,
    /// How long the server with unused streams is observed.
    pub idle_time: Duration,
    /// How long a user is measured beside each row of misbehaving clients.
    pub misbehaving_time: Duration,
}

impl Scale {
    /// A full run, whose results can be published. It takes a few minutes.
    pub fn full() -> Self {
        Self {
            rounds: 7,
            log_bytes: 128 * 1024 * 1024,
            compacted_bytes: 1024 * 1024 * 1024,
            catch_up_bytes: 1024 * 1024 * 1024,
            led_partitions: 1_000,
            recovered_partitions: 10_000,
            planned_partitions: 1_000_000,
            move_time: Duration::from_secs(20),
            publish_time: Duration::from_secs(2),
            grpc_messages: 200_000,
            nats_messages: 2_000_000,
            mqtt_subscribers: 1_000,
            mqtt_backlog: 1_000_000,
            mqtt_connections: 10_000,
            mqtt_keep_alive: Duration::from_secs(60),
            idle_streams: 10_000,
            producers: 1_000_000,
            delayed_messages: 1_000_000,
            idle_time: Duration::from_secs(10),
            misbehaving_time: Duration::from_millis(1200),
        }
    }

    /// A quick run. It shows that the measurements work, but its results are not reliable.
    pub fn quick() -> Self {
        Self {
            rounds: 3,
            log_bytes: 16 * 1024 * 1024,
            compacted_bytes: 64 * 1024 * 1024,
            catch_up_bytes: 64 * 1024 * 1024,
            led_partitions: 50,
            recovered_partitions: 300,
            planned_partitions: 10_000,
            move_time: Duration::from_secs(4),
            publish_time: Duration::from_millis(300),
            grpc_messages: 20_000,
            nats_messages: 100_000,
            mqtt_subscribers: 50,
            mqtt_backlog: 10_000,
            mqtt_connections: 200,
            mqtt_keep_alive: Duration::from_secs(5),
            idle_streams: 500,
            producers: 10_000,
            delayed_messages: 100_000,
            idle_time: Duration::from_secs(2),
            misbehaving_time: Duration::from_millis(300),
        }
    }
}
