//! The names of the attributes of spans, by OpenTelemetry's semantic conventions.

/// The version of the conventions.
pub const SCHEMA_URL: &str = "https://opentelemetry.io/schemas/1.45.0";
/// Always `liftbridge`.
pub const SYSTEM: &str = "messaging.system.name";
/// What is done, such as `publish`.
pub const OPERATION_NAME: &str = "messaging.operation.name";
/// The same in the words of the conventions: `send`, `process` or `settle`.
pub const OPERATION_TYPE: &str = "messaging.operation.type";
/// The stream.
pub const STREAM: &str = "messaging.destination.name";
/// The partition, as text.
pub const PARTITION: &str = "messaging.destination.partition.id";
/// The consumer group.
pub const GROUP: &str = "messaging.consumer.group.name";
/// The consumer.
pub const CLIENT: &str = "messaging.client.id";
/// The number of messages, if there are several.
pub const MESSAGE_COUNT: &str = "messaging.batch.message_count";
/// The offset of the first message.
pub const OFFSET: &str = "liftbridge.offset";
/// The epoch of the leader.
pub const LEADER_EPOCH: &str = "liftbridge.leader.epoch";
/// `stamp` or `id`, if the message was stored before.
pub const DUPLICATE: &str = "liftbridge.duplicate";
/// Always `grpc`.
pub const RPC_SYSTEM: &str = "rpc.system.name";
/// The service and the call.
pub const RPC_METHOD: &str = "rpc.method";
/// The name of the status code.
pub const RPC_STATUS: &str = "rpc.status_code";
/// The kind of error.
pub const ERROR_TYPE: &str = "error.type";
