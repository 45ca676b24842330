//! Groups of paths, to which the steps of CI refer.

/// The beginnings of some paths, from the root of the workspace.
pub(super) type Paths = &'static [&'static str];

// A change in one of these groups pulls a step into an earlier tier. They name what is likely to break the step.

pub(super) const STORAGE: Paths = &[
    "crates/boxed/",
    "crates/types/",
    "crates/commitlog/",
    "crates/replication/",
    "crates/partition/",
    "crates/metadata-raft/",
    "crates/broker/",
    "crates/peer/",
];
pub(super) const STATE_MACHINES: Paths = &[
    "crates/coordinator/",
    "crates/groups/",
    "crates/transactions/",
    "crates/queues/",
    "crates/schemas/",
    "crates/links/",
];
pub(super) const ARCHIVE: Paths = &["crates/tiered-storage/", "crates/object-stores/"];
pub(super) const SIMULATOR: Paths = &["tests/simulation/", "tests/dice/", "tests/mqtt-client/"];
pub(super) const SLOW_TESTS: Paths =
    &["tests/src/", "tests/tests/system/", "crates/http/", "crates/listener/", "crates/nats/"];
pub(super) const CLUSTER_TEST: Paths = &["tests/src/cluster_test", "tests/src/bin/cluster_test.rs", "crates/client/"];
pub(super) const ALL_LISTENERS: Paths = &["crates/server/", "crates/gate/", "crates/listener-core/"];
pub(super) const PYTEST: Paths = &["conformance/common/", "xtask/src/conformance"];
pub(super) const KAFKA: Paths = &[
    "crates/kafka/",
    "crates/kafka-codec/",
    "crates/kafka-bridge/",
    "crates/registry-client/",
    "crates/broker/src/kafka",
    "crates/http/src/registry",
    "conformance/kafka/",
];
pub(super) const HTTP: Paths = &["crates/http/", "crates/ingest-formats/", "crates/listener/", "conformance/http/"];
pub(super) const MQTT: Paths = &["crates/mqtt", "crates/subject-tree/", "crates/broker/src/mqtt", "conformance/mqtt/"];
pub(super) const JETSTREAM: Paths = &[
    "crates/jetstream/",
    "crates/subject-index/",
    "crates/nats/",
    "crates/partition/",
    "crates/queues/",
    "crates/broker/src/jetstream",
    "crates/broker/src/queue",
    "conformance/jetstream/",
    "docs/coming-from-jetstream.md",
    "examples/python/copy_jetstream.py",
];
pub(super) const TABLES: Paths = &[
    "crates/table",
    "crates/broker/src/table",
    "crates/broker/src/archive/restore",
    "crates/gate/src/tables",
    "crates/http/src/iceberg",
    "crates/cli/src/commands/tables",
    "conformance/operations/stores.py",
    "conformance/tables/",
];
pub(super) const SECURITY: Paths = &[
    "crates/auth/",
    "crates/access-wire/",
    "crates/audit/",
    "crates/gate/",
    "crates/errors/",
    "crates/listener/",
    "crates/policy-file/",
    "crates/pool/",
    "crates/tls/",
    "crates/user-stores/",
    "conformance/security/",
    "conformance/go/security/",
];
pub(super) const OPERATIONS: Paths = &[
    "crates/server-api/",
    "crates/server/",
    "crates/diagnostics/",
    "crates/directories/",
    "crates/trace/",
    "crates/otlp/",
    "crates/tables/",
    "crates/log-tools/",
    "crates/go-directory/",
    "crates/version/",
    "crates/http/src/console",
    "bins/",
    "crates/cli/",
    "ops/",
    "compose",
    "Dockerfile",
    "docs/docker.md",
    "conformance/operations/",
];
pub(super) const POWERCUT: Paths = &["conformance/powercut/"];
pub(super) const NETWORK: Paths = &[
    "crates/broker/",
    "crates/client/",
    "crates/metadata-raft/",
    "crates/peer/",
    "crates/replication/",
    "conformance/go/steady/",
    "conformance/network/",
    "docs/failures.md",
];
pub(super) const GO_CLIENTS: Paths = &[
    "crates/server-api/",
    "crates/nats/",
    "crates/broker/",
    "proto/",
    "conformance/go/",
    "tests/src/bin/go_conformance.rs",
];
pub(super) const README_COMMANDS: Paths = &[
    "README.md",
    "docs/grpc.md",
    "bins/",
    "crates/cli/",
    "xtask/install/",
    "crates/client/examples/",
    "conformance/readme/",
];
pub(super) const MANUAL: Paths = &["docs/", "examples/", "bins/", "crates/cli/", "conformance/manual/"];
pub(super) const LIBRARIES: Paths = &[
    "crates/client/",
    "crates/commitlog/",
    "crates/types/",
    "crates/auth/",
    "crates/access-wire/",
    "crates/tls/",
    "proto/",
];
pub(super) const PLATFORMS: Paths =
    &["bins/", "crates/cli/", "crates/partition/src/platform", "crates/server/", "xtask/src/other_systems"];
/// Some fuzz targets compile source files of the listeners as their own modules.
pub(super) const FUZZ_AND_BENCHES: Paths = &[
    "fuzz/",
    "crates/commitlog/benches/",
    "crates/nats/src/endpoint",
    "crates/nats/src/envelope",
    "crates/nats/src/words",
    "crates/server-api/src/grpc",
    "crates/server/src/lib.rs",
];
pub(super) const PACKAGING: Paths = &["xtask/src/dist", "ops/", ".ci/try-archive", "bins/liftbridge/"];

// `--resume` skips a step if only groups that it never reads have changed. A step may name such a group only if no
// file in it can change its result.

/// Some tests compare the manual with the programs, or run its examples.
pub(super) const DOCS: Paths = &["docs/"];
/// Only `tidy`, `site`, `lint`, `code-size` and the tests of xtask read these.
pub(super) const FOR_CONTRIBUTORS: Paths =
    &["ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md", ".github/", "xtask/code-size-budget.txt"];
/// None of these is compiled into a program that a suite starts.
pub(super) const RUST_TESTS: Paths = &["tests/tests/", "tests/simulation/", "tests/released/", "benches/", "fuzz/"];
pub(super) const HTTP_SUITE: Paths = &["conformance/http/"];
pub(super) const KAFKA_SUITE: Paths = &["conformance/kafka/"];
pub(super) const MANUAL_SUITES: Paths = &["conformance/manual/", "conformance/readme/"];
pub(super) const MQTT_SUITE: Paths = &["conformance/mqtt/"];
pub(super) const OPERATIONS_SUITE: Paths = &["conformance/operations/"];
/// Everything in `conformance` but the Go programs, which Rust tests start too.
pub(super) const PYTHON_SUITES: Paths = &[
    "conformance/common/",
    "conformance/http/",
    "conformance/jetstream/",
    "conformance/kafka/",
    "conformance/manual/",
    "conformance/mqtt/",
    "conformance/network/",
    "conformance/operations/",
    "conformance/powercut/",
    "conformance/readme/",
    "conformance/security/",
    "conformance/tables/",
];
