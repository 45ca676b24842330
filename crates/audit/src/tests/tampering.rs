//! What `verify` finds.

use tempfile::{TempDir, tempdir};

use super::*;

/// Three files of 20 lines, and the lines as the stream would have them.
fn written() -> (TempDir, Vec<String>) {
    let directory = tempdir().unwrap();
    let mut sink = rotating_sink(directory.path());
    (0..3).for_each(|_| write(&mut sink, 20));
    let copies = lines(directory.path());
    (directory, copies)
}

fn edit(directory: &Path, file: usize, change: impl FnOnce(&mut Vec<String>)) {
    let path = &paths(directory)[file];
    let mut lines = Vec::from_iter(fs::read_to_string(path).unwrap().lines().map(str::to_owned));
    change(&mut lines);
    fs::write(path, lines.join("\n") + "\n").unwrap();
}

#[test]
fn duplicates_and_other_servers_in_the_stream_do_no_harm() {
    let (directory, copies) = written();
    let other = copies[59].replace(r#""server":"a""#, r#""server":"b""#);
    let stream = [&copies[..30], &[other, "junk".to_owned()], &copies[10..50]].concat();
    let summary = verify(directory.path(), &stream).unwrap();
    assert_eq!((summary.first_seq, summary.last_seq, summary.confirmed_seq), (1, 60, Some(50)));
}

#[test]
fn changed_removed_and_inserted_lines_are_named_with_and_without_the_stream() {
    let changes: [fn(&mut Vec<String>); 4] = [
        |lines| lines[4] = lines[4].replace("Test", "Tesx"),
        |lines| drop(lines.remove(4)),
        |lines| lines.insert(4, lines[4].clone()),
        |lines| lines.insert(4, "x".repeat(20_000)),
    ];
    for change in changes {
        let (directory, copies) = written();
        edit(directory.path(), 1, change);
        assert_eq!([broken_at(directory.path(), &[]), broken_at(directory.path(), &copies)], [25, 25]);
    }
}

#[test]
fn only_the_stream_shows_a_changed_end() {
    let (directory, copies) = written();
    edit(directory.path(), 2, |lines| lines[19] = lines[19].replace("Test", "Tesx"));
    assert_eq!(broken_at(directory.path(), &copies), 60);
    edit(directory.path(), 2, |lines| lines.truncate(10));
    assert_eq!(verify(directory.path(), &[]).unwrap().last_seq, 50);
    assert_eq!(broken_at(directory.path(), &copies), 51);
}

#[test]
fn each_removed_file_is_found() {
    for (file, seq) in [(0, 1), (1, 21), (2, 41)] {
        let (directory, copies) = written();
        fs::remove_file(&paths(directory.path())[file]).unwrap();
        assert_eq!(broken_at(directory.path(), &copies), seq);
    }
}

#[test]
fn every_changed_byte_is_found_at_its_record() {
    let directory = tempdir().unwrap();
    write(&mut sink(directory.path()), 2);
    let (copies, path) = (lines(directory.path()), paths(directory.path()).remove(0));
    let bytes = fs::read(&path).unwrap();
    for position in 0..bytes.len() {
        let mut changed = bytes.clone();
        changed[position] ^= 1;
        fs::write(&path, changed).unwrap();
        let seq = if position <= copies[0].len() { 1 } else { 2 };
        match verify(directory.path(), &copies) {
            // A changed `prev` looks like a change of the record before.
            Err(VerifyError::Broken(broken)) => assert!((1..=seq).contains(&broken.seq), "{position}"),
            other => panic!("byte {position}: {other:?}"),
        }
    }
}
