//! Three servers upload, stall, crash and change leaders, while the store fails and sweeps run.
//!
//! The rounds, the sweeps and the cluster's state are those of the server. Time is counted in turns of the scheduler,
//! so a seed always gives the same run.

mod bucket;
mod cluster;

use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::KeyRing;
use liftbridge_metadata_raft::Catalogue;
use liftbridge_types::{ArchivePointer, ArchiveWriter, ObjectId, Offset};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::archives::Archives;
use crate::catalogues::Pin;
use crate::folder::Folder;
use crate::marking::Marks;
use crate::packer::Packer;
use bucket::{Access, Bucket};
use cluster::{CLUSTER_ID, Cluster, PARTITIONS, SERVERS, value_of};

const SEEDS: u64 = 18;
const STEPS: usize = 400;
const KEPT_CATALOGUES: usize = 2;

/// What one process has of the archive. `fault_percent` of its requests fail.
fn archives(bucket: &Arc<Bucket>, fault_percent: u64) -> Archives {
    let access = Access { bucket: Arc::clone(bucket), fault_percent };
    let archives = Archives::new(CLUSTER_ID.to_owned(), Arc::new(access), KeyRing::default(), 1 << 20);
    archives.learn(&cluster::location()).unwrap();
    archives
}

struct Run {
    bucket: Arc<Bucket>,
    cluster: Arc<Cluster>,
    servers: Vec<JoinHandle<()>>,
    others: Vec<JoinHandle<()>>,
    fault_percent: u64,
    backups: u32,
}

impl Run {
    async fn new(seed: u64) -> Self {
        let bucket = Arc::new(Bucket::new(seed));
        let first = archives(&bucket, 0);
        first.folder(first.own_id()).unwrap().write_marker().await.unwrap();
        let cluster = Arc::new(Cluster::new(Arc::clone(&bucket), seed.is_multiple_of(2).then_some(60)));
        let fault_percent = [0, 5, 30][usize::try_from(seed % 3).unwrap()];
        let servers = (0..SERVERS).map(|server| cluster.start(server, archives(&bucket, fault_percent))).collect();
        Self { bucket, cluster, servers, others: Vec::new(), fault_percent, backups: 0 }
    }

    fn restart(&mut self, server: usize, fault_percent: u64, is_killed: bool) {
        let next = self.cluster.start(server, archives(&self.bucket, fault_percent));
        let before = std::mem::replace(&mut self.servers[server], next);
        // A process that is cut off goes on after its successor has started.
        if is_killed { before.abort() } else { self.others.push(before) }
    }

    fn step(&mut self) {
        let (server, partition) = (self.bucket.index(SERVERS), self.bucket.index(PARTITIONS));
        let (cluster, controller) = (Arc::clone(&self.cluster), archives(&self.bucket, self.fault_percent / 5));
        match self.bucket.index(100) {
            0..55 => cluster.publish(partition, 1 + self.bucket.index(4)),
            55..70 => cluster.delete_archived_files(server, partition),
            70..78 => cluster.move_leader(partition, server),
            78..82 => self.restart(server, self.fault_percent, self.bucket.index(3) > 0),
            82..84 => cluster.trim(partition),
            84..90 => self.others.push(tokio::spawn(async move {
                drop(controller.write_catalogue(&cluster.catalogue(), false).await);
            })),
            90..93 => {
                self.backups += 1;
                let backup = format!("backup-{}", self.backups);
                self.others.push(tokio::spawn(async move {
                    if controller.write_backup(&backup, false, || cluster.catalogue()).await.is_ok() {
                        cluster.note_backup(backup);
                    }
                }));
            }
            _ => self.others.push(tokio::spawn(async move {
                let present = cluster.catalogue();
                if controller.write_catalogue(&present, false).await.is_ok() {
                    drop(controller.sweep(&present, KEPT_CATALOGUES).await);
                }
            })),
        }
    }

    /// Reads as a new process with a store that does not fail.
    async fn check(&self, catalogue: &Catalogue) {
        let reader = archives(&self.bucket.frozen_copy(), 0);
        for (partition, pointer) in catalogue.pointers().enumerate() {
            let expected: Vec<_> = (pointer.start.get()..pointer.end.get()).map(|it| value_of(partition, it)).collect();
            assert_eq!(values(&reader, pointer).await, expected, "partition {partition}: {pointer:?}");
        }
    }

    /// Without faults, everything is uploaded, and two sweeps leave no garbage.
    async fn finish(mut self) -> u64 {
        for server in 0..SERVERS {
            self.restart(server, 0, true);
        }
        for task in self.others.drain(..) {
            task.abort();
            assert!(!task.await.is_err_and(|error| error.is_panic()));
        }
        for _ in 0..100_000 {
            if self.cluster.is_uploaded() {
                break;
            }
            tokio::task::yield_now().await;
        }
        assert!(self.cluster.is_uploaded());
        self.servers.iter().for_each(JoinHandle::abort);
        // The objects of a process are settled for good once it has a successor.
        (0..SERVERS).for_each(|server| drop(self.cluster.register(server)));
        let (controller, catalogue) = (archives(&self.bucket, 0), self.cluster.catalogue());
        let folder = controller.folder(controller.own_id()).unwrap();
        for backup in self.cluster.backups() {
            let Ok(Some(Pin::Catalogue(pinned))) = controller.pin(&folder, &backup).await else { panic!("{backup}") };
            self.check(&pinned).await;
        }
        for pin in folder.pins().await.unwrap() {
            folder.unpin(&pin).await.unwrap();
        }
        controller.write_catalogue(&catalogue, false).await.unwrap();
        let swept = controller.sweep(&catalogue, 1).await.unwrap();
        let mut marks = Marks::default();
        controller.mark(&mut marks, catalogue.pointers().collect()).await;
        assert_eq!(swept.kept_objects, marks.objects.len() as u64);
        assert_eq!(controller.verify(&catalogue, None).await.unwrap().faults, [""; 0]);
        self.check(&catalogue).await;
        let (rebuilt, _) = controller.rebuild_catalogue(&folder).await.unwrap().unwrap();
        for (rebuilt, agreed) in rebuilt.pointers().zip(catalogue.pointers()).filter(|(_, it)| it.manifest.is_some()) {
            assert!(rebuilt.end == agreed.end && rebuilt.start <= agreed.start, "{rebuilt:?} for {agreed:?}");
        }
        for object in &marks.objects {
            self.check_loss_of(*object, &catalogue).await;
        }
        self.cluster.refused_commits()
    }

    /// A lost object costs only the blocks in it, even if it has manifests.
    async fn check_loss_of(&self, object: ObjectId, catalogue: &Catalogue) {
        let [whole, damaged] = [(); 2].map(|()| archives(&self.bucket.frozen_copy(), 0));
        damaged.folder(object.archive).unwrap().delete(&Folder::data_name(object)).await.unwrap();
        for pointer in catalogue.pointers() {
            for span in whole.spans(pointer).await.unwrap() {
                for block in whole.blocks_of(&span, &pointer.offsets()).await.unwrap() {
                    let read = damaged.block(pointer, block.offsets.start.max(pointer.start), 0).await.unwrap();
                    assert_eq!(read.loss.is_some(), block.place.object == object, "{block:?} without {object:?}");
                }
            }
        }
    }
}

async fn values(archives: &Archives, pointer: &ArchivePointer) -> Vec<String> {
    let (mut values, mut next): (_, Offset) = (Vec::new(), pointer.start);
    while next < pointer.end {
        let block = archives.block(pointer, next, 1).await.unwrap();
        assert_eq!(block.loss, None);
        let wanted = next..block.offsets.end;
        let records = block.batches.iter().flat_map(|batch| batch.records()).map(Result::unwrap);
        values.extend(
            records.filter(|it| wanted.contains(&it.offset)).map(|it| String::from_utf8(it.value.into()).unwrap()),
        );
        next = wanted.end;
    }
    values
}

#[tokio::test(start_paused = true)]
async fn uploads_reach_their_rate_although_the_work_takes_time() {
    let archives = archives(&Bucket::new(0).frozen_copy(), 0);
    let folder = archives.folder(archives.own_id()).unwrap();
    let (mut packer, began) = (Packer::new(&archives, folder, ArchiveWriter::default(), 1000), Instant::now());
    for _ in 0..10 {
        tokio::time::sleep(Duration::from_millis(600)).await;
        packer.reserve(1000).await.unwrap();
    }
    assert_eq!(began.elapsed().as_secs(), 10);
}

#[tokio::test]
async fn no_fault_loses_or_repeats_an_archived_message() {
    let mut refused_commits = 0;
    for seed in 0..SEEDS {
        println!("seed {seed}");
        let mut run = Run::new(seed).await;
        for step in 0..STEPS {
            run.step();
            run.bucket.pause().await;
            run.cluster.check_that_some_tier_has_each_message();
            if step % 40 == 0 {
                run.check(&run.cluster.catalogue()).await;
            }
        }
        refused_commits += run.finish().await;
    }
    assert!(refused_commits > SEEDS, "the runs hardly reached the fence: {refused_commits}");
}
