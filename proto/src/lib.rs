//! Generated code for the messages on the network and on disk: the Liftbridge API (package `proto`, service `API`),
//! and this project's own messages (package `liftbridge.v1`).
//!
//! `cargo xtask test proto` generates `src/generated` from the `.proto` files. The result is in the
//! repository, so that a build of the server needs no protobuf compiler.
//!
//! The crate contains only message layouts, their encodings and constants. `server-api` and `client` convert these
//! types to and from those of the other crates. For the metadata log, the codec of `metadata-raft` does so. Never
//! change a field number: existing clients and data directories depend on them.

pub mod flatbuffers;
mod untyped;

/// A trailer of a `PublishAsync` call that the server ended. It is the number of messages that the server accepted
/// from the call, as a decimal number. These messages are answered; the server has not processed the others. The
/// status `UNAVAILABLE` means that the server is stopping, and the client can send the other messages to another
/// server. `INVALID_ARGUMENT` means that the first of them exceeds the maximum size of a request, or is a malformed
/// FlatBuffers message.
pub const MESSAGES_TAKEN: &str = "liftbridge-messages-taken";

/// A trailer of a refused publish whose message may have been stored nevertheless. The API has no status code for
/// this case.
pub const IN_DOUBT: &str = "liftbridge-in-doubt";
/// The end of the error text of such a publish. Older clients know no other sign.
pub const MAY_BE_STORED: &str = ": it may have been stored";

/// A header of a `PublishAsync` call. It is the time for which the client waits for the answer to each message, in
/// milliseconds, as a decimal number. If a message cannot be stored in that time, the server refuses it shortly
/// before the time is over and gives the reason.
pub const ANSWER_WITHIN: &str = "liftbridge-answer-within";

/// A header of a `Restore` call. With any value, the schemas of the archive are left out, and streams that are checked
/// against schemas are created all the same.
pub const IGNORE_SCHEMAS: &str = "liftbridge-ignore-schemas";

/// A header of a `Publish` or `PublishAsync` call. It is the compression of the messages, such as `lz4` or `zstd:1`,
/// for streams that leave the compression to publishers.
pub const COMPRESSION: &str = "liftbridge-compression";

/// A header of the answer to a `Subscribe` call for a consumer group. The server sends it if the group's position
/// lies after the end of the partition. It is the offset at which the subscription really begins, as a decimal
/// number. The consumer must then discard what it remembers about the partition.
pub const STARTS_AT: &str = "liftbridge-starts-at";

/// A header of the answer to a `Read` call. It is the partition's subject, as UTF-8. A message without the header
/// `subject` was published on this subject.
pub const PARTITION_SUBJECT: &str = "liftbridge-subject-bin";

/// A header of a `FetchMetadata` or `FetchPartitionMetadata` call. With the value [`METADATA_COMPLETE`], the answer
/// is complete. Without it, the answer names only brokers that it also lists, and an answer about all streams leaves
/// out whatever exceeds 4 MiB.
pub const METADATA: &str = "liftbridge-metadata";
/// The client accepts an answer of any size, and ids of brokers that the answer does not list.
pub const METADATA_COMPLETE: &str = "complete";

/// A header of calls and of answers, about a server that has lost its cluster. What such a server knows may be out of
/// date, because a majority may have gone on without it.
pub const CLUSTER: &str = "liftbridge-cluster";
/// In an answer: the server has lost its cluster.
pub const CLUSTER_LOST: &str = "lost";
/// In a call: such a server refuses the call before it looks at it, so the client may repeat it anywhere.
pub const CLUSTER_REQUIRED: &str = "required";
/// In a call: the client insists, and such a server answers with whatever it knows.
pub const CLUSTER_OPTIONAL: &str = "optional";

/// A trailer of a call that was refused or has ended. It names the reason for programs, and never changes its meaning.
pub const REASON: &str = "liftbridge-reason";
/// The partition is paused.
pub const PAUSED: &str = "paused";
/// There are no messages between the start and the stop position.
pub const NOTHING_TO_READ: &str = "nothing-to-read";
/// The consumer is not a member of its group. It was silent for too long, or has left. It can join again.
pub const NOT_IN_GROUP: &str = "not-in-group";

/// A trailer of a refused call whose error text is one that existing clients look for. It is an additional
/// explanation for people, as UTF-8.
pub const DETAIL: &str = "liftbridge-detail-bin";

/// A trailer of a `Subscribe` call that ended at damaged messages. It is the offset at which a new subscription in
/// the same direction continues after them, as a decimal number. If the trailer is missing, there are no messages
/// after them.
pub const GO_ON_AT: &str = "liftbridge-go-on-at";

/// A trailer of an `Append` call that ended with an error. It says that the batches without an answer were certainly
/// not stored. The values are [`NOT_STORED_YET`] and [`NOT_STORED_REFUSED`]. Without this trailer they may have been
/// stored.
pub const NOT_STORED: &str = "liftbridge-not-stored";
/// All of them can be sent again, perhaps to another server.
pub const NOT_STORED_YET: &str = "yet";
/// The first one was refused for good. The others can be sent again.
pub const NOT_STORED_REFUSED: &str = "refused";

/// A [`REASON`] of an `Append` call: the batch does not follow the producer's last message. See [`LAST_SEQUENCE`].
pub const OUT_OF_SEQUENCE: &str = "out-of-sequence";
/// A [`REASON`] of an `Append` call: a later process has opened the producer's name.
pub const FENCED: &str = "fenced";
/// A [`REASON`] of an `Append` call: the partition knows no message of the producer.
pub const UNKNOWN_PRODUCER: &str = "unknown-producer";
/// A [`REASON`] of an `Append` or `SetCursor` call: the transaction has ended, has timed out, or was aborted.
pub const TRANSACTION_OVER: &str = "transaction-over";
/// A [`REASON`] of an `Append` or `PublishBatch` call: some messages are duplicates, but the batch repeats no
/// stored one.
pub const PARTLY_STORED: &str = "partly-stored";

/// A trailer of an `Append` call that ended with [`OUT_OF_SEQUENCE`]. It is the sequence of the producer's last message
/// in the partition, as a decimal number.
pub const LAST_SEQUENCE: &str = "liftbridge-last-sequence";

/// A header of any call. It is the name that a program gives itself, so that it can have its own quota.
pub const CLIENT_ID: &str = "client-id";

/// A header of the answer to a call that a quota has delayed. It is the delay in milliseconds, as a decimal number.
pub const THROTTLED_MS: &str = "liftbridge-throttled-ms";

/// The Liftbridge API, as every existing client uses it.
#[allow(missing_docs, clippy::all, clippy::pedantic, unreachable_pub, reason = "generated code")]
pub mod api {
    include!("generated/proto.rs");
}

/// This project's own messages: commands and snapshots of the metadata, messages between servers, and the API for
/// operators of a cluster.
#[allow(missing_docs, clippy::all, clippy::pedantic, unreachable_pub, reason = "generated code")]
pub mod v1 {
    include!("generated/liftbridge.v1.rs");
}
