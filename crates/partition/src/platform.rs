//! Everything in this crate that differs between operating systems.

/// Gives the calling thread the lowest priority. If that fails, the thread disturbs other work a little more.
#[cfg(target_os = "linux")]
pub(crate) fn lower_thread_priority() {
    const NICENESS_MAX: i32 = 19;
    let _ = rustix::process::setpriority_process(None, NICENESS_MAX);
}

/// Does nothing: outside of Linux, `setpriority` would slow down all threads of the server.
#[cfg(not(target_os = "linux"))]
pub(crate) fn lower_thread_priority() {}

/// How many files and sockets the process may have open.
#[cfg(unix)]
pub(crate) fn descriptor_limit() -> u64 {
    rustix::process::getrlimit(rustix::process::Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Other systems have no such limit.
#[cfg(not(unix))]
pub(crate) fn descriptor_limit() -> u64 {
    u64::MAX
}
