//! Whether a node runs, or how far its stop has come.

use tokio::sync::watch;

/// The phases on the way to a stopped node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// The node takes requests.
    Running,
    /// The node takes no more requests, and finishes those it has accepted.
    Finishing,
    /// The node finishes nothing more.
    Hurrying,
    /// Everything has ended, except for threads that are stuck in the storage.
    Stopped,
}

/// The phase of a node, from running to stopped. It never goes back.
#[derive(Debug)]
pub(crate) struct Lifecycle {
    phase: watch::Sender<Phase>,
}

impl Default for Lifecycle {
    fn default() -> Self {
        Self { phase: watch::Sender::new(Phase::Running) }
    }
}

impl Lifecycle {
    /// Whether the node takes requests.
    pub(crate) fn is_running(&self) -> bool {
        *self.phase.borrow() == Phase::Running
    }

    /// Waits until the node takes no more requests, or is gone.
    pub(crate) fn stopping(&self) -> impl Future<Output = ()> + Send + 'static {
        self.reached(Phase::Finishing)
    }

    pub(crate) fn reached(&self, phase: Phase) -> impl Future<Output = ()> + Send + 'static {
        let mut watched = self.phase.subscribe();
        async move {
            // An error means that the node is gone, which is later than every phase.
            let _ = watched.wait_for(|reached| *reached >= phase).await;
        }
    }

    /// Moves on to `phase`. Returns `true` if the node was running until now.
    pub(crate) fn advance(&self, phase: Phase) -> bool {
        let mut was_running = false;
        self.phase.send_if_modified(|reached| {
            was_running = *reached == Phase::Running;
            let moves = *reached < phase;
            *reached = phase.max(*reached);
            moves
        });
        was_running
    }
}
