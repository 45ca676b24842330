//! What operators can learn about a running server: its metrics page, its settings, its log and its files.

mod inspector;
mod metrics_page;
mod process;

pub use inspector::Inspector;
pub use metrics_page::{MetricsPage, RecorderInstalled};
pub use process::Diagnostics;
