//! Prepares PEM files for parsers. For the crates of fencepost only.

/// Replaces the errors of parsers, which quote lines that may contain a key.
pub const MALFORMED: &str =
    "it is not well-formed PEM: each block needs a BEGIN line, lines of Base64, and an END line";

/// Moves each block to the start of a line, because parsers skip all others without an error.
///
/// Vault ends a certificate without a newline, so `cat` joins two on one line. AWS puts a tab before the second one. A block
/// that is commented out stays so.
#[must_use]
pub fn separate_blocks(pem: &[u8]) -> Vec<u8> {
    let mut separated = String::new();
    for line in String::from_utf8_lossy(pem).lines().map(str::trim) {
        match line.starts_with("-----END ") {
            true => separated.push_str(&line.replace("-----BEGIN ", "\n-----BEGIN ")),
            false => separated.push_str(line),
        }
        separated.push('\n');
    }
    separated.into_bytes()
}

/// Parses the separated blocks, or else the file as it is. Releases skip a block that does not start a line, so such a block
/// may be unusable.
///
/// # Errors
///
/// The error of the separated blocks, if both fail.
pub fn parse_leniently<T, E>(pem: &[u8], parse: impl Fn(&[u8]) -> Result<T, E>) -> Result<T, E> {
    parse(&separate_blocks(pem)).or_else(|error| parse(pem).map_err(|_| error))
}
