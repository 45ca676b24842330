//! Reads the text of files in `/proc`. Each function gives `None` for a text with another form.

/// Linux tells processor time to programs in hundredths of a second, whatever the clock of the kernel is.
pub(super) const TICKS_PER_SECOND: f64 = 100.0;

/// The processor time of the whole machine, in ticks since it started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MachineTicks {
    /// Of all processors together, used or not.
    pub(super) total: u64,
    /// Used by processes, or taken by other virtual machines. Interrupts belong to no process and are not in here.
    pub(super) busy: u64,
}

/// From `/proc/stat`.
pub(super) fn machine_ticks(stat: &str) -> Option<MachineTicks> {
    let line = stat.lines().find_map(|line| line.strip_prefix("cpu "))?;
    let ticks = line.split_whitespace().map(|word| word.parse().ok()).collect::<Option<Vec<u64>>>()?;
    // The fields after these are parts of `user` and `nice`.
    let [user, nice, system, _idle, _waiting, _interrupts, _soft_interrupts, stolen] = *ticks.first_chunk()?;
    Some(MachineTicks { total: ticks[..8].iter().sum(), busy: user + nice + system + stolen })
}

/// The ticks that a process used, from `/proc/PID/stat`. Includes its children that have ended.
pub(super) fn process_ticks(stat: &str) -> Option<u64> {
    // The second field is the program's name in brackets, which may contain spaces and brackets.
    let (_, fields) = stat.rsplit_once(')')?;
    // The first field here is the third one of the file, and the processor times are the fields 14 to 17.
    let times: Vec<&str> = fields.split_whitespace().skip(11).take(4).collect();
    if times.len() == 4 { times.into_iter().map(|time| time.parse::<u64>().ok()).sum() } else { None }
}

/// How often the disks were asked to write their caches to the medium, from `/proc/diskstats`. `None` also if the
/// kernel does not count this, which Linux does since version 5.5.
pub(super) fn flushes(diskstats: &str) -> Option<u64> {
    // Partitions have the field as well, but it stays 0: flushes are counted for whole disks.
    let of_disk = |line: &str| line.split_whitespace().nth(18)?.parse::<u64>().ok();
    let of_disks = diskstats.lines().map(of_disk).collect::<Option<Vec<_>>>()?;
    if of_disks.is_empty() { None } else { Some(of_disks.into_iter().sum()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machine_ticks_leave_out_interrupts_and_guests() {
        let stat = "cpu  100 20 30 400 50 6 7 8 90 10\ncpu0 1 2 3 4 5 6 7 8 9 10\n";
        assert_eq!(machine_ticks(stat), Some(MachineTicks { total: 621, busy: 158 }));
        assert_eq!(machine_ticks("cpu  1 2 3"), None);
        assert_eq!(machine_ticks("intr 5"), None);
    }

    #[test]
    fn process_ticks_survive_odd_program_names() {
        let rest = "S 1 2 3 4 5 6 7 8 9 10 500 60 7 1 20 0 9 0";
        assert_eq!(process_ticks(&format!("42 (liftbridged) {rest}")), Some(568));
        assert_eq!(process_ticks(&format!("42 (a) b (c) {rest}")), Some(568));
        assert_eq!(process_ticks("42 (a) S 1 2"), None);
        assert_eq!(process_ticks(""), None);
    }

    #[test]
    fn flushes_of_all_disks_are_added_up() {
        let disk = "254 0 vda 275 443 383 199 435 779 464 126 0 217 158 68 17 32 42 7 12 78";
        let partition = "254 1 vda1 275 443 383 199 435 779 464 126 0 217 158 68 17 32 42 0 0";
        assert_eq!(flushes(&format!("{disk}\n{partition}\n")), Some(7));
        assert_eq!(flushes("254 0 vda 275 443 383 199 435 779 464 126 0 217 158"), None);
        assert_eq!(flushes(""), None);
    }
}
