//! The newest lines of the log, in memory. A container's log is often gone when it is needed.

use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const BYTES_MAX: usize = 4 * 1024 * 1024;

/// Each write is one line.
#[derive(Debug, Default)]
pub(super) struct Ring(Mutex<Lines>);

#[derive(Debug, Default)]
struct Lines {
    lines: VecDeque<(Instant, Box<str>)>,
    bytes: usize,
}

impl Ring {
    /// The lines of the last `time`, oldest first.
    pub(super) fn of_last(&self, time: Duration) -> String {
        let now = Instant::now();
        self.0.lock().lines.iter().filter(|(at, _)| now.duration_since(*at) <= time).map(|(_, line)| &**line).collect()
    }
}

impl io::Write for &Ring {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let (text, Lines { lines, bytes }) = (Box::<str>::from(String::from_utf8_lossy(line)), &mut *self.0.lock());
        *bytes += text.len();
        lines.push_back((Instant::now(), text));
        while *bytes > BYTES_MAX
            && let Some((_, oldest)) = lines.pop_front()
        {
            *bytes -= oldest.len();
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn the_oldest_lines_make_room() {
        let ring = Ring::default();
        (0..5000).for_each(|number| (&ring).write_all(format!("{number:1023}\n").as_bytes()).unwrap());
        let kept = ring.of_last(Duration::MAX);
        assert_eq!((kept.len(), kept.split_whitespace().next()), (BYTES_MAX, Some("904")));
    }
}
