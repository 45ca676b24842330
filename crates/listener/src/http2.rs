//! The HTTP/2 settings of this server, for clients and other servers. The limits differ, so each user of this module
//! defines its own.

use std::future::Future;
use std::time::Duration;

use hyper::rt::Executor;
use hyper_util::rt::TokioTimer;
use hyper_util::server::conn::auto;
use liftbridge_pool::{ConnectionPermit, SchedulerHandle};
use tokio_util::task::TaskTracker;

/// The largest frame. It is larger than the protocol's default of 16 KiB, which saves work on fast connections, and
/// still small enough to share a connection fairly.
pub(crate) const FRAME_BYTES_MAX: u32 = 64 * 1024;
/// The largest header of a call.
pub(crate) const HEADER_BYTES_MAX: u32 = 16 * 1024;

/// How much memory one connection may use, and how often it is probed.
#[derive(Clone, Copy, Debug)]
pub struct Http2Bounds {
    /// How many calls may run at the same time.
    pub streams_max: u32,
    /// How much the other end may send on one call before this end has read it.
    pub stream_window_bytes: u32,
    /// How much the other end may send on all calls together.
    pub connection_window_bytes: u32,
    /// How much data of one call may wait in memory until the other end reads it.
    pub send_buffer_bytes_max: usize,
    /// How long a connection may be silent before it is probed.
    pub keepalive_interval: Duration,
    /// How long to wait for the answer to a probe before the connection is closed.
    pub keepalive_timeout: Duration,
}

impl Http2Bounds {
    /// The server's side of a connection with these limits.
    pub fn server(&self, executor: CallExecutor) -> auto::Builder<CallExecutor> {
        self.server_of_any_version(executor).http2_only()
    }

    /// The same for a connection whose client may also speak HTTP/1.1.
    pub fn server_of_any_version(&self, executor: CallExecutor) -> auto::Builder<CallExecutor> {
        let mut builder = auto::Builder::new(executor);
        builder
            .http2()
            .timer(TokioTimer::new())
            .max_concurrent_streams(self.streams_max)
            .initial_stream_window_size(self.stream_window_bytes)
            .initial_connection_window_size(self.connection_window_bytes)
            .max_frame_size(FRAME_BYTES_MAX)
            .max_send_buf_size(self.send_buffer_bytes_max)
            .max_header_list_size(HEADER_BYTES_MAX)
            .keep_alive_interval(self.keepalive_interval)
            .keep_alive_timeout(self.keepalive_timeout);
        builder
    }

    /// The client's side of a connection with these limits.
    pub fn client(&self, tasks: &TaskTracker) -> hyper::client::conn::http2::Builder<TrackedExecutor> {
        let mut builder = hyper::client::conn::http2::Builder::new(TrackedExecutor(tasks.clone()));
        builder
            .timer(TokioTimer::new())
            .initial_stream_window_size(self.stream_window_bytes)
            .initial_connection_window_size(self.connection_window_bytes)
            .max_frame_size(FRAME_BYTES_MAX)
            .max_send_buf_size(self.send_buffer_bytes_max)
            .max_header_list_size(HEADER_BYTES_MAX)
            .keep_alive_interval(self.keepalive_interval)
            .keep_alive_timeout(self.keepalive_timeout)
            .keep_alive_while_idle(true);
        builder
    }
}

/// Runs the calls of one accepted connection. The server can wait for all calls, and the connection for its own.
#[derive(Clone, Debug)]
pub struct CallExecutor {
    tasks: TaskTracker,
    calls: TaskTracker,
    turns: Option<SchedulerHandle>,
}

impl CallExecutor {
    /// Its `calls` run among `tasks`. Those of a client with a `place` take turns with the calls of other users.
    pub fn new(tasks: &TaskTracker, calls: &TaskTracker, place: Option<&ConnectionPermit>) -> Self {
        Self { tasks: tasks.clone(), calls: calls.clone(), turns: place.map(|place| place.turns().clone()) }
    }
}

impl<F> Executor<F> for CallExecutor
where
    F: Future<Output = ()> + Send + 'static,
{
    fn execute(&self, call: F) {
        let call = self.calls.track_future(call);
        match &self.turns {
            Some(turns) => self.tasks.spawn(turns.take(call)),
            None => self.tasks.spawn(call),
        };
    }
}

/// Runs the tasks of a connection that this server has made. The server can wait for them.
#[derive(Clone, Debug)]
pub struct TrackedExecutor(TaskTracker);

impl<F> Executor<F> for TrackedExecutor
where
    F: Future<Output = ()> + Send + 'static,
{
    fn execute(&self, call: F) {
        self.0.spawn(call);
    }
}
