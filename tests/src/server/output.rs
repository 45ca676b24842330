//! Collects the output of a process by line, and waits for lines.

use std::sync::Arc;

use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader};
use tokio::sync::watch;

/// The lines so far, and whether the output has ended.
#[derive(Clone, Debug, Default)]
struct Said {
    lines: Arc<Vec<String>>,
    ended: bool,
}

/// One output of a process. It is collected in the background, so that the process never blocks on it.
#[derive(Debug)]
pub struct Output {
    said: watch::Receiver<Said>,
}

impl Output {
    /// Begins to collect an output.
    pub fn collect(output: impl AsyncRead + Send + Unpin + 'static) -> Self {
        let (sender, said) = watch::channel(Said::default());
        tokio::spawn(async move {
            let mut lines = BufReader::new(output).lines();
            while let Ok(Some(line)) = lines.next_line().await {
                sender.send_modify(|said| Arc::make_mut(&mut said.lines).push(line));
            }
            sender.send_modify(|said| said.ended = true);
        });
        Self { said }
    }

    /// Waits for the first line that contains `text`. `None` if the output ends without one.
    pub async fn line_with(&self, text: &str) -> Option<String> {
        let mut said = self.said.clone();
        let found = |said: &Said| said.lines.iter().find(|line| line.contains(text)).cloned();
        let end = said.wait_for(|said| said.ended || found(said).is_some()).await.ok()?.clone();
        found(&end)
    }

    /// Waits until the output has ended, and returns all of it.
    pub async fn all(&self) -> String {
        let mut said = self.said.clone();
        // The collecting task sets `ended` before it ends, so this cannot fail early.
        let _ = said.wait_for(|said| said.ended).await;
        self.so_far()
    }

    /// The output so far.
    pub fn so_far(&self) -> String {
        self.said.borrow().lines.iter().flat_map(|line| [line.as_str(), "\n"]).collect()
    }
}
