//! The form in which the access file names a token.

use sha2::{Digest, Sha256};

/// The SHA-256 hash of an access token. The file has no token itself.
pub(super) type TokenHash = [u8; 32];

pub(super) const HASH_PREFIX: &str = "sha256:";

/// Returns the hash of an access token.
pub(super) fn token_hash(token: &str) -> TokenHash {
    Sha256::digest(token.as_bytes()).into()
}

pub(super) fn parse_hash(text: &str) -> Option<TokenHash> {
    let digits = text.strip_prefix(HASH_PREFIX)?;
    if digits.len() != 64 || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return None;
    }
    let mut hash = [0; 32];
    for (byte, pair) in hash.iter_mut().zip(digits.as_bytes().chunks(2)) {
        *byte = u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok()?;
    }
    Some(hash)
}
