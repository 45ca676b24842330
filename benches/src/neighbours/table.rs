//! The neighbours: what each prepares before the steady load, and what it does during it.

use std::time::Duration;

use liftbridge_client::{BalancingChange, Client};
use tokio::runtime::Runtime;

use crate::Failure;
use crate::moves::{MOVED, move_away};
use crate::neighbours::stage::{Setup, Sign, Stage};

const TOPIC: &str = "neighbour";
/// 256 MB, as fast as the server takes them.
const LARGE: &str = "-messages=250000 -size=1024";
/// The same in batches that go through the journal.
const BURST: &str = "-messages=250000 -size=1024 -producers=4 -batch-bytes=16384";
/// 40 MB a second, for 4 seconds.
const BULK: &str = "-rate=2500 -messages=10000 -size=16000";
const SMALL_SEGMENTS: &str = "-config=segment.bytes=16777216";
/// A partition is parked 10 seconds after its last use.
const UNTIL_PARKING: Duration = Duration::from_millis(7500);

pub(super) struct Neighbour {
    pub(super) name: &'static str,
    pub(super) setup: Setup,
    pub(super) is_in_kafka: bool,
    pub(super) prepare: fn(&Stage<'_>) -> Result<(), Failure>,
    pub(super) work: fn(&Stage<'_>) -> Result<(), Failure>,
    pub(super) sign: Sign,
}

const NOTHING: Neighbour = Neighbour {
    name: "nothing",
    setup: Setup::Defaults,
    is_in_kafka: true,
    prepare: |_| Ok(()),
    work: |_| Ok(()),
    sign: Sign::None,
};

pub(super) const NEIGHBOURS: [Neighbour; 12] = [
    NOTHING,
    Neighbour {
        name: "a bulk writer",
        prepare: |stage| stage.create(TOPIC, ""),
        work: |stage| stage.run("publish", TOPIC, BULK).map(drop),
        sign: Sign::DataBytes,
        ..NOTHING
    },
    Neighbour { name: "creating 500 partitions", work: |stage| stage.create(TOPIC, "-partitions=500"), ..NOTHING },
    Neighbour {
        name: "deleting a large topic",
        prepare: |stage| fill(stage, TOPIC, "-partitions=200", BURST),
        work: |stage| stage.delete(TOPIC),
        sign: Sign::DataBytes,
        ..NOTHING
    },
    Neighbour {
        name: "a burst to 200 partitions",
        prepare: |stage| stage.create(TOPIC, "-partitions=200"),
        work: |stage| stage.run("publish", TOPIC, BURST).map(drop),
        sign: Sign::DataBytes,
        ..NOTHING
    },
    Neighbour {
        name: "parking 1,000 partitions",
        is_in_kafka: false,
        prepare: |stage| stage.create(TOPIC, "-partitions=1000").map(|()| std::thread::sleep(UNTIL_PARKING)),
        sign: Sign::OpenFiles,
        ..NOTHING
    },
    Neighbour {
        name: "retention",
        setup: Setup::Cleaning,
        prepare: |stage| fill(stage, TOPIC, SMALL_SEGMENTS, LARGE),
        work: |stage| stage.run("configure", TOPIC, "-config=retention.bytes=1048576").map(drop),
        sign: Sign::DataBytes,
        ..NOTHING
    },
    Neighbour {
        name: "compaction",
        setup: Setup::Cleaning,
        prepare: |stage| fill(stage, TOPIC, &format!("{SMALL_SEGMENTS} -keys=1"), &format!("{LARGE} -keys=50000")),
        work: |stage| stage.run("configure", TOPIC, "-config=cleanup.policy=compact").map(drop),
        sign: Sign::DataBytes,
        ..NOTHING
    },
    Neighbour {
        name: "the scrub",
        setup: Setup::Scrubbing,
        is_in_kafka: false,
        prepare: |stage| fill(stage, TOPIC, "", LARGE),
        sign: Sign::ReadBytes,
        ..NOTHING
    },
    Neighbour {
        name: "uploads of a bulk writer's records",
        setup: Setup::Archiving,
        is_in_kafka: false,
        prepare: |stage| stage.create(TOPIC, SMALL_SEGMENTS),
        work: |stage| stage.run("publish", TOPIC, BULK).map(drop),
        sign: Sign::ArchiveBytes,
    },
    Neighbour {
        name: "a reader of old data",
        prepare: |stage| fill(stage, TOPIC, "", LARGE).and_then(|()| stage.drop_cache()),
        work: |stage| stage.run("read", TOPIC, LARGE).map(drop),
        ..NOTHING
    },
    Neighbour {
        name: "a move",
        setup: Setup::TwoServers,
        is_in_kafka: false,
        prepare: |stage| fill(stage, MOVED, "", "-messages=125000 -size=1024"),
        work: move_partition,
        sign: Sign::DataBytes,
    },
];

fn fill(stage: &Stage<'_>, topic: &str, creation: &str, load: &str) -> Result<(), Failure> {
    stage.create(topic, creation)?;
    stage.run("publish", topic, load).map(drop)
}

/// Moves a partition at 64 MiB a second.
fn move_partition(stage: &Stage<'_>) -> Result<(), Failure> {
    let addresses = Vec::from_iter(stage.processes.iter().map(|server| server.address().to_string()));
    Runtime::new()?.block_on(async {
        let client = Client::builder(addresses).connect().await?;
        let mut throttle = BalancingChange::default();
        throttle.is_on = Some(false);
        throttle.bytes_per_second = Some(64 * 1024 * 1024);
        client.set_balancing(throttle).await?;
        move_away(&client).await.map(drop)
    })
}
