//! What a crash, a damaged file and a full disk may do to what was acknowledged: nothing.

mod bit_rot;
mod full_disk;
mod journal;
mod killed;
mod lost_files;
mod read_only_disk;
mod read_past_rot;
mod record;
mod small_disk;
