//! Reads files with a limit on their size. For the crates of fencepost only.
//!
//! A path may name anything: a huge file, a device without an end, or a pipe. The size in the metadata says
//! nothing about the last two, so the read itself stops at the limit.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;

/// Reads a file, a device or a pipe.
///
/// # Errors
///
/// Those of [`open`], and [`io::ErrorKind::FileTooLarge`] if there are more than `bytes_max` bytes.
pub fn read(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    read_opened(&open(path)?, bytes_max)
}

/// Like [`read`], for UTF-8.
pub fn read_text(path: &Path, bytes_max: u64) -> io::Result<String> {
    String::from_utf8(read(path, bytes_max)?)
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "it is not valid UTF-8"))
}

/// Like [`read`], for the rest of an open file.
pub fn read_opened(file: &File, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(bytes_max.saturating_add(1))
        .read_to_end(&mut bytes)?;
    check_size(bytes.len() as u64, bytes_max)?;
    Ok(bytes)
}

/// Refuses a size above the limit.
pub fn check_size(bytes: u64, bytes_max: u64) -> io::Result<()> {
    if bytes <= bytes_max {
        return Ok(());
    }
    let message = format!("it is larger than the limit of {bytes_max} bytes");
    Err(io::Error::new(io::ErrorKind::FileTooLarge, message))
}

/// Refuses everything but a regular file or a link to one, for callers that must never wait for a pipe.
pub fn require_regular(path: &Path) -> io::Result<()> {
    if fs::metadata(path)?.is_file() {
        return Ok(());
    }
    let message = "it is not a regular file";
    Err(io::Error::new(io::ErrorKind::InvalidInput, message))
}

/// Opens a file for reading.
///
/// # Errors
///
/// Those of the system, and [`io::ErrorKind::TimedOut`] for a named pipe that no program opens for writing.
pub fn open(path: &Path) -> io::Result<File> {
    #[cfg(unix)]
    if std::os::unix::fs::FileTypeExt::is_fifo(&fs::metadata(path)?.file_type()) {
        return open_pipe(path);
    }
    File::open(path)
}

/// Opening a named pipe blocks until it has a writer, so another thread does it. With `O_NONBLOCK`, a writer
/// that starts a moment later would look like an empty file.
#[cfg(unix)]
fn open_pipe(path: &Path) -> io::Result<File> {
    let wait = std::time::Duration::from_millis(crate::limits::PIPE_WRITER_WAIT_MS);
    let (sender, opened) = std::sync::mpsc::channel();
    let pipe = path.to_owned();
    std::thread::Builder::new().spawn(move || drop(sender.send(File::open(pipe))))?;
    opened.recv_timeout(wait).unwrap_or_else(|_| {
        // A writer ends the wait of the thread. Opening both ends at once does not block.
        drop(File::options().read(true).write(true).open(path));
        let message = format!("it is a pipe, and no program opened it for writing within {wait:?}");
        Err(io::Error::new(io::ErrorKind::TimedOut, message))
    })
}
