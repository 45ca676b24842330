//! What the cluster knows about the disk of a broker.

/// How quickly a disk answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskSpeed {
    /// It answers in time.
    #[default]
    Normal,
    /// It answers, but delays every acknowledgement.
    Slow,
    /// It does not answer.
    Hung,
}

/// The size of a disk, and how much of it is taken by anything, not only by messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// Its size, without the space that the file system reserves.
    pub capacity_bytes: u64,
    /// The part that is not available.
    pub used_bytes: u64,
}

impl DiskSpace {
    /// A change is committed when it reaches this share of the capacity, so the metadata can be wrong by as much.
    pub(crate) const STEP_PERCENT: u8 = 2;

    pub(crate) fn free_bytes(self) -> u64 {
        self.capacity_bytes.saturating_sub(self.used_bytes)
    }

    /// Whether more than this share of the disk would be in use with `added_bytes` more.
    pub fn exceeds(self, percent: u8, added_bytes: u64) -> bool {
        let used = u128::from(self.used_bytes) + u128::from(added_bytes);
        used * 100 > u128::from(self.capacity_bytes) * u128::from(percent)
    }
}

/// The disk of a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Disk {
    /// How quickly it answers.
    pub speed: DiskSpeed,
    /// Whether the broker refuses new messages for lack of space.
    pub is_full: bool,
    /// `None` if the broker has not reported it.
    pub space: Option<DiskSpace>,
}

impl Disk {
    /// Whether a new replica on this disk could catch up.
    pub fn takes_replicas(self) -> bool {
        !self.is_full && self.speed == DiskSpeed::Normal
    }
}
