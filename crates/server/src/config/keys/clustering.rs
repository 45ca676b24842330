//! The settings of a server as a member of a cluster.

use super::declaration::{COUNT, idle, unset, works};
use crate::config::key::{Key, Kind, Status};

const PUSHED: Status = Status::NoEffect("leaders send to their followers without being asked");

pub(super) const KEYS: &[Key] = &[
    unset(
        "clustering.server.id",
        Kind::Text,
        "The server's id when its data directory has none yet, unique in its cluster. Without it a random one.",
    ),
    works(
        "clustering.namespace",
        Kind::Text,
        "liftbridge-default",
        "Name of the cluster; part of the default data directory.",
    ),
    unset(
        "clustering.listen",
        Kind::Text,
        "Address on which this server listens for other servers, written like `listen`. The default is 127.0.0.1:9294 \
         if `clustering.join` or `clustering.raft.bootstrap.peers` is set, or if `nats.servers` is set together with \
         `clustering.namespace` or `clustering.raft.bootstrap.seed`. Otherwise there is no listener.",
    ),
    unset(
        "clustering.advertise",
        Kind::Text,
        "Address other servers are told to reach this one at, `host:port`. Without it the one that is listened on.",
    ),
    works(
        "clustering.join",
        Kind::List,
        "",
        "Advertised addresses of members of the cluster to join; any one of them is enough. A server that has joined \
         uses them only if no member that it knows answers.",
    ),
    unset(
        "clustering.rack",
        Kind::Text,
        "This server's failure domain, such as a rack or a zone. Replicas of a partition are spread over failure \
         domains.",
    ),
    unset(
        "clustering.secret",
        Kind::Text,
        "Shared secret with which servers authenticate each other, at least 16 characters; the same on all. It does \
         not encrypt traffic: use certificates on a network others can listen to.",
    ),
    unset("clustering.secret.file", Kind::Path, "File that holds `clustering.secret`."),
    unset(
        "clustering.tls.cert",
        Kind::Path,
        "Certificate chain shown to other servers, PEM, for servers and clients; the subject's common name is \
         `clustering.server.id`. Read again on SIGHUP.",
    ),
    unset("clustering.tls.key", Kind::Path, "Key of that certificate, PEM."),
    unset(
        "clustering.tls.ca",
        Kind::Path,
        "Authorities that sign the certificates of the cluster's servers, or those certificates themselves, PEM.",
    ),
    works(
        "clustering.session.timeout",
        Kind::Duration,
        "2s",
        "How long a server may be silent before other servers lead its partitions, from 500ms to 5m. The longer of the \
         server's and the controller's value applies.",
    ),
    unset(
        "clustering.min.insync.replicas",
        Kind::Integer(1, i32::MAX as i64),
        "Fewest in-sync replicas that may commit a message; in a stream with fewer replicas, all of them. Unset = a \
         majority of the stream's replicas.",
    ),
    works(
        "unclean.leader.election",
        Kind::Flag,
        "false",
        "Let a replica lead that may lack committed messages when no other is left. They are lost then.",
    ),
    works(
        "clustering.upgrade.finalize",
        Kind::OneOf(&["auto", "manual"]),
        "auto",
        "With `auto`, the cluster uses the formats of a new release as soon as every server runs it. While one server \
         has `manual`, it does not, and the release before can be installed again.",
    ),
    works(
        "clustering.replica.max.lag.time",
        Kind::Duration,
        "15s",
        "How long a follower may lag before it leaves the in-sync replicas.",
    ),
    works(
        "clustering.replication.max.bytes",
        Kind::Size(1024, liftbridge_types::MESSAGE_BYTES_LIMIT as i64),
        "1MiB",
        "Most bytes of key, value and headers in one message. Most gRPC clients receive 4 MiB at most unless told \
         otherwise: a larger message ends their subscription, and the Go client reports that as the end of the \
         partition.",
    ),
    works(
        "clustering.raft.bootstrap.seed",
        Kind::Flag,
        "false",
        "Create the cluster if this server has no data yet. A server whose settings imply no other servers does that \
         too. If `nats.servers` is set, `clustering.namespace` and `clustering.listen` each imply other servers.",
    ),
    works(
        "clustering.raft.bootstrap.peers",
        Kind::List,
        "",
        "Ids of the servers that found the cluster. The one with the smallest id founds it once a majority of them run \
         without data. The others join it by `clustering.join`.",
    ),
    works(
        "clustering.balancing.delay",
        Kind::Duration,
        "15m",
        "How long a server must be down before automatic balancing rebuilds its replicas on the others.",
    ),
    works(
        "clustering.balancing.disk.percent",
        Kind::Integer(10, 100),
        "85",
        "Replicas move away from a disk of which more than this percentage is in use.",
    ),
    works(
        "clustering.disk.timeout",
        Kind::Duration,
        "5s",
        "How long a write or sync may take before the disk counts as hung, and other servers take over. 0 = the disk is \
         not watched.",
    ),
    works("clustering.raft.max.quorum.size", COUNT, "0", "Most servers that vote on metadata; 0 = no limit."),
    works(
        "clustering.raft.voters",
        COUNT,
        "0",
        "Servers that vote on metadata, spread over the racks. 0 = `clustering.raft.max.quorum.size` if that is set; \
         otherwise 5, or all in a cluster that was founded below feature level 21. Give every server the same value.",
    ),
    works("clustering.raft.snapshot.retain", Kind::Integer(1, 1000), "2", "Snapshots of the metadata that are kept."),
    works(
        "clustering.raft.snapshot.threshold",
        COUNT,
        "8192",
        "Changes of the metadata after which a snapshot is taken; 0 = the default.",
    ),
    idle(
        "clustering.raft.cache.size",
        COUNT,
        "512",
        Status::NoEffect("the log of changes is read from memory anyway"),
        "Changes of the metadata kept in memory.",
    ),
    idle(
        "clustering.replica.max.leader.timeout",
        Kind::Duration,
        "15s",
        Status::NoEffect("a leader that is gone is known by its session, see `clustering.session.timeout`"),
        "How long a leader may be silent before followers report it.",
    ),
    idle(
        "clustering.replica.max.idle.wait",
        Kind::Duration,
        "10s",
        PUSHED,
        "How long an idle follower waits before it asks its leader.",
    ),
    idle(
        "clustering.replica.fetch.timeout",
        Kind::Duration,
        "3s",
        PUSHED,
        "How long a follower waits for its leader's answer.",
    ),
    idle(
        "metadata.cache.max.age",
        Kind::Duration,
        "2m",
        Status::NoEffect("metadata is answered from the committed state, never from a cache"),
        "How old answers about brokers may be.",
    ),
];
