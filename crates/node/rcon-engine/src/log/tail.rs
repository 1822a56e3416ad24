//! Finding the last lines of a log by reading it backwards, so that the cost depends on the lines and not on the log's size.

use std::{
    collections::VecDeque,
    fs::File,
    io::{self, Seek, SeekFrom},
    os::unix::fs::FileExt,
};

/// Bytes read at a time.
const BLOCK_BYTES: usize = 64 * 1024;

/// Drops files from the front of `files`, which are oldest first, and positions the next one so that `lines` whole lines follow.
pub(super) fn seek_to_tail(files: &mut VecDeque<File>, lines: u64) -> io::Result<()> {
    let mut remaining = lines;
    for position in (0..files.len()).rev() {
        if let Some(offset) = find_start(&files[position], &mut remaining)? {
            files[position].seek(SeekFrom::Start(offset))?;
            files.drain(..position);
            break;
        }
    }
    Ok(())
}

/// Counts line ends backwards. Returns the offset behind the one before the `remaining` last lines, if this file has it.
fn find_start(file: &File, remaining: &mut u64) -> io::Result<Option<u64>> {
    let mut block = vec![0; BLOCK_BYTES];
    let mut end = file.metadata()?.len();
    while end > 0 {
        let start = end.saturating_sub(BLOCK_BYTES as u64);
        // The file may have been truncated since.
        let length = file.read_at(&mut block[..(end - start) as usize], start)?;
        for (index, _) in block[..length].iter().enumerate().rev().filter(|(_, byte)| **byte == b'\n') {
            match remaining.checked_sub(1) {
                Some(fewer) => *remaining = fewer,
                None => return Ok(Some(start + index as u64 + 1)),
            }
        }
        end = start;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use super::*;

    fn tail(texts: &[&str], lines: u64) -> String {
        let file = |text: &&str| {
            let mut file = tempfile::tempfile().unwrap();
            file.write_all(text.as_bytes()).unwrap();
            file.rewind().unwrap();
            file
        };
        let mut files: VecDeque<File> = texts.iter().map(file).collect();
        seek_to_tail(&mut files, lines).unwrap();
        let mut rest = String::new();
        for mut file in files {
            file.read_to_string(&mut rest).unwrap();
        }
        rest
    }

    #[test]
    fn the_tail_is_found_across_files_and_blocks_and_keeps_an_unfinished_line() {
        let files = ["a\nb\n", "", "c\nunfinished"];
        for (lines, expected) in [(0, "unfinished"), (1, "c\nunfinished"), (2, "b\nc\nunfinished"), (9, "a\nb\nc\nunfinished")] {
            assert_eq!(tail(&files, lines), expected, "{lines}");
        }
        let long = "x".repeat(2 * BLOCK_BYTES) + "\n";
        assert_eq!(tail(&[&format!("first\n{long}")], 1), long);
    }
}
