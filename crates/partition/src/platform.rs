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
