//! Everything in this crate that differs between operating systems.

#[cfg_attr(target_os = "linux", path = "platform/linux.rs")]
#[cfg_attr(not(target_os = "linux"), path = "platform/other.rs")]
mod system;

pub(crate) use system::{
    boot_id, describe_process, forbid_core_dumps, open_file_count, processor_time, resident_memory_bytes,
};
