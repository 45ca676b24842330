//! `--limit` for the commands that print a list.

use crate::output::note;

#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct RowLimit {
    /// List only the first so many.
    #[arg(long, value_name = "COUNT")]
    limit: Option<usize>,
}

impl RowLimit {
    /// The rows to print. Tells the user if there are more.
    pub(crate) fn apply<T>(self, mut rows: Vec<T>) -> Vec<T> {
        if let Some(limit) = self.limit
            && rows.len() > limit
        {
            note!("note: these are {limit} of {}", rows.len());
            rows.truncate(limit);
        }
        rows
    }
}
