//! Variables of the environment that turn something on. For the crates of fencepost only.

/// Accepts the same values as the clients in other languages.
#[must_use]
pub fn parse(text: &str) -> Option<bool> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "1" => Some(true),
        "false" | "0" | "" => Some(false),
        _ => None,
    }
}
