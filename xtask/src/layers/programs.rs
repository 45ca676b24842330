//! The allowed dependencies of the programs and of the command line. They lie above all libraries.

use super::layer::{Layer, MayUse};

/// From bottom to top.
pub(super) const PROGRAMS: &[Layer] = &[
    Layer {
        name: "liftbridged",
        may_use: MayUse::Only(&["liftbridge-server", "liftbridge-version"]),
        never: &["tokio", "clap"],
    },
    Layer {
        name: "liftbridge-cli",
        // The client's own functions use the types of `liftbridge-types`.
        may_use: MayUse::Only(&[
            "liftbridge-types",
            "liftbridge-client",
            "liftbridge-commitlog",
            "liftbridge-auth",
            "liftbridge-audit",
            "liftbridge-kafka-bridge",
            "liftbridge-log-tools",
            "liftbridge-policy-file",
            // `publish` reads CSV as the HTTP API does.
            "liftbridge-ingest-formats",
            // An import can write an archive without a server.
            "liftbridge-metadata-raft",
            "liftbridge-tiered-storage",
            "liftbridge-object-stores",
            "liftbridge-go-directory",
            "liftbridge-schemas",
            "liftbridge-tables",
            "liftbridge-registry-client",
        ]),
        never: &["prost", "axum", "raft"],
    },
    Layer { name: "liftbridge-admin", may_use: MayUse::Only(&["liftbridge-cli", "liftbridge-version"]), never: &[] },
    // One program in front of the other two. It shares the code of one of them and starts the other.
    Layer {
        name: "liftbridge",
        may_use: MayUse::Only(&["liftbridge-cli", "liftbridge-version"]),
        never: &["tokio", "prost", "axum", "raft"],
    },
];
