//! Opens audit logs, reads their lines, and prints the progress.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use flate2::bufread::MultiGzDecoder;

use crate::output::console;
use crate::output::exit::{Failure, USAGE};

/// The longest line of a node, a snapshot with 1,000 grants and 1,000 marks, has less than 2 MiB.
const LINE_BYTES_MAX: u64 = 4 << 20;

const BUFFER_BYTES: usize = 256 << 10;

const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

pub(super) fn unreadable(path: &Path, error: &io::Error) -> Failure {
    let path = path.display();
    Failure::new(
        USAGE,
        format_args!("cannot read the audit log {path}: {error}"),
    )
}

/// Opens a plain file, or one that is compressed with gzip.
pub(super) fn open<'a>(
    path: &Path,
    progress: &'a mut Progress,
) -> io::Result<Box<dyn BufRead + 'a>> {
    let file = File::open(path)?;
    let mut input = BufReader::with_capacity(BUFFER_BYTES, CountedFile { file, progress });
    if input.fill_buf()?.starts_with(GZIP_MAGIC) {
        let text = MultiGzDecoder::new(input);
        return Ok(Box::new(BufReader::with_capacity(BUFFER_BYTES, text)));
    }
    Ok(Box::new(input))
}

/// Replaces `line` with the next line, or with the start of one that is too long. Returns false at the end.
pub(super) fn read_line(input: &mut impl BufRead, line: &mut Vec<u8>) -> io::Result<bool> {
    line.clear();
    let length = input.take(LINE_BYTES_MAX).read_until(b'\n', line)?;
    if length as u64 == LINE_BYTES_MAX && !line.ends_with(b"\n") {
        input.skip_until(b'\n')?;
    }
    Ok(length > 0)
}

/// How much of all files was read, before decompression.
pub(super) struct Progress {
    read_bytes: u64,
    total_bytes: u64,
    printed_at: Instant,
}

impl Progress {
    /// Fails if a file is missing, before the others are read.
    pub(super) fn of(paths: &[PathBuf]) -> Result<Self, Failure> {
        let mut total_bytes = 0;
        for path in paths {
            let metadata = path.metadata().map_err(|error| unreadable(path, &error))?;
            total_bytes += metadata.len();
        }
        Ok(Self {
            read_bytes: 0,
            total_bytes,
            printed_at: now(),
        })
    }

    fn add(&mut self, bytes: usize) {
        self.read_bytes += bytes as u64;
        let now = now();
        if now.saturating_duration_since(self.printed_at) < PROGRESS_INTERVAL {
            return;
        }
        self.printed_at = now;
        let (read, total) = (self.read_bytes >> 20, self.total_bytes >> 20);
        // Progress is optional, so write errors are ignored. A pipe has no size.
        let _ = match read <= total {
            true => writeln!(console::stderr(), "Read {read} of {total} MiB."),
            false => writeln!(console::stderr(), "Read {read} MiB."),
        };
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "the time only paces the progress lines"
)]
fn now() -> Instant {
    Instant::now()
}

struct CountedFile<'a> {
    file: File,
    progress: &'a mut Progress,
}

impl Read for CountedFile<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.file.read(buffer)?;
        self.progress.add(bytes);
        Ok(bytes)
    }
}
