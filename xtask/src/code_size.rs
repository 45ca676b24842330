//! Holds the size of the server's code against its budget.
//!
//! The size stands for the time of a build: both grow if async or generic code is compiled many times. Unlike a time,
//! it is the same on every machine of one architecture.

use std::process::Command;

use crate::workspace::{Failure, build_release, output_of, root};

/// The budget is not in the code of xtask, so that `ci --resume` need not repeat every step after a change of it.
const BUDGET_FILE: &str = "xtask/code-size-budget.txt";

/// Makes a release build, and measures its server.
pub(crate) fn run() -> Result<(), Failure> {
    let budget_bytes = read_budget()?;
    let server = build_release()?.join("liftbridged");
    let verdict = judge(&output_of(Command::new("size").arg(server))?, budget_bytes)?;
    println!("{verdict}");
    Ok(())
}

fn read_budget() -> Result<u64, Failure> {
    let text = std::fs::read_to_string(root().join(BUDGET_FILE));
    let text = text.map_err(|error| Failure(format!("cannot read {BUDGET_FILE}: {error}")))?;
    let number = text.lines().find(|line| !line.starts_with('#')).and_then(|line| line.trim().parse().ok());
    number.ok_or_else(|| Failure(format!("{BUDGET_FILE} must have a number of bytes after its comments")))
}

/// `table` is the output of `size`, whose first column has the code and the constants.
fn judge(table: &str, budget_bytes: u64) -> Result<String, Failure> {
    let first_figure = table.lines().nth(1).and_then(|row| row.split_whitespace().next());
    let Some(bytes) = first_figure.and_then(|figure| figure.parse::<u64>().ok()) else {
        return Err(Failure(format!("cannot read the output of `size`:\n{table}")));
    };
    let verdict = format!("the server has {bytes} bytes of code and constants, and may have {budget_bytes}");
    if bytes > budget_bytes {
        return Err(Failure(format!("{verdict}: see \"Code that is cheap to compile\" in CONTRIBUTING.md")));
    }
    Ok(verdict)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str =
        "   text\t   data\t    bss\t    dec\t    hex\tfilename\n   1000\t 20\t 3\t 1023\t 3ff\tserver\n";

    #[test]
    fn one_byte_beyond_the_budget_fails_and_so_does_an_unknown_size() {
        assert!(judge(TABLE, 1000).is_ok());
        assert!(judge(TABLE, 999).unwrap_err().0.contains("has 1000 bytes"));
        assert!(judge("", 1000).is_err());
    }
}
