//! Gives a server a wall clock that a test can set while it runs. Its monotonic clock stays as it is.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::process::Command;

use tempfile::TempDir;

use crate::server::{Options, left_out};

/// A wall clock that differs from the machine's by whole seconds.
#[derive(Debug)]
pub struct ShiftedClock {
    directory: TempDir,
    shift: File,
}

impl ShiftedClock {
    /// A clock that is right. `None` if this system cannot shift one, and then the test is reported as left out.
    pub fn new() -> Option<Self> {
        if !cfg!(target_os = "linux") {
            left_out("this test needs Linux, to preload a library that shifts the clock");
            return None;
        }
        let directory = TempDir::new().expect("a temporary directory");
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/src/clock/shifted.c");
        let library = directory.path().join("shifted.so");
        let compiled = Command::new("cc").args(["-shared", "-fPIC", source, "-o"]).arg(library).status();
        assert!(compiled.expect("Rust links with `cc`, so it is there").success(), "the library compiles");
        let shift = File::create(directory.path().join("shift")).expect("a file can be made");
        Some(Self { directory, shift })
    }

    /// From now on the clock is ahead by so many seconds. It is behind if they are negative.
    pub fn set_ahead(&self, seconds: i64) {
        self.shift.write_all_at(&seconds.to_ne_bytes(), 0).expect("the file can be written");
    }

    /// These options for a server that goes by this clock.
    pub fn added_to(&self, mut options: Options) -> Options {
        for (variable, file) in [("LD_PRELOAD", "shifted.so"), ("CLOCK_SHIFT", "shift")] {
            options.environment.push((variable.to_owned(), self.directory.path().join(file).display().to_string()));
        }
        options
    }
}
