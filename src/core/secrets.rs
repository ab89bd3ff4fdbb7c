//! Removes access tokens and private keys from messages. For the crates of fencepost only.
//!
//! People paste a secret where a path, an address or a name belongs, and errors end up in shared logs. So the constructors
//! of errors about settings, and the code that prints the errors of commands, pass whole messages through this module.

/// Starts each token of `fencepost token`, so that it is easy to find where it does not belong.
pub const TOKEN_PREFIX: &str = "fencepost_";

/// The hexadecimal digits after the prefix.
pub const TOKEN_DIGITS: usize = 64;

const HIDDEN: &str = "<hidden>";

/// A path in mixed case looks like Base64, but no secret ends like this.
const FILE_EXTENSIONS: [&str; 5] = [".pem", ".crt", ".cer", ".key", ".toml"];

/// Hides the tokens of `fencepost token`. It removes only hexadecimal digits, so JSON stays valid.
#[must_use]
pub fn hide_tokens(text: &str) -> String {
    hide_after(text, TOKEN_PREFIX, |c| c.is_ascii_hexdigit())
}

/// Hides what is certainly secret: tokens of `fencepost token`, and private keys in PEM format. For text in which
/// random names are legitimate.
#[must_use]
pub fn hide_certain(text: &str) -> String {
    let is_in_key = |c: char| c.is_ascii_alphanumeric() || c.is_whitespace() || "+/=\\".contains(c);
    let mut text = hide_tokens(text);
    for kind in ["", "EC ", "RSA ", "ENCRYPTED ", "OPENSSH "] {
        text = hide_after(&text, &format!("BEGIN {kind}PRIVATE KEY-----"), is_in_key);
    }
    text
}

/// Like [`hide_certain`], and also hides long random words: other tokens, and keys without their first line.
#[must_use]
pub fn hide(text: &str) -> String {
    let ends_word = |c: char| !c.is_ascii_alphanumeric() && !"+/-_".contains(c);
    let mut shown = String::new();
    let text = hide_certain(text);
    let mut rest = text.as_str();
    for part in text.split_inclusive(ends_word) {
        let word = part.trim_end_matches(ends_word);
        let is_file = FILE_EXTENSIONS
            .iter()
            .any(|end| rest[word.len()..].starts_with(end));
        rest = &rest[part.len()..];
        shown.push_str(if looks_random(word) && !is_file {
            HIDDEN
        } else {
            word
        });
        shown.push_str(&part[word.len()..]);
    }
    shown
}

fn hide_after(text: &str, marker: &str, is_secret: impl Fn(char) -> bool) -> String {
    /// Names such as `fencepost_access_file_hash` continue with a few hexadecimal digits, too.
    const SECRET_BYTES_MIN: usize = 16;
    let mut parts = text.split(marker);
    let mut shown = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(&is_secret);
        match part.len() - rest.len() >= SECRET_BYTES_MIN {
            true => shown.extend([marker, HIDDEN, rest]),
            false => shown.extend([marker, part]),
        }
    }
    shown
}

/// Ids have 32 hexadecimal digits, and must stay visible. Base64 has about 40 % of each case, and few separators, unlike
/// paths and host names.
fn looks_random(word: &str) -> bool {
    let length = word.len();
    let count = |class: fn(&u8) -> bool| word.bytes().filter(class).count();
    let rarer_case = count(u8::is_ascii_uppercase).min(count(u8::is_ascii_lowercase));
    let is_base64 = rarer_case > length / 7 && count(u8::is_ascii_punctuation) <= length / 8;
    (length >= 32 && is_base64) || (length >= 40 && count(u8::is_ascii_hexdigit) == length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinary_values_stay_visible() {
        for text in [
            "cannot read /Users/JOHN/Library/CA/Prod/node-key.pem: é",
            "fencepost_access_file_hash FENCEPOST_ACCESS_TOKEN_FILE",
            "cannot read /etc/ssl/certs/DigiCertGlobalRootG2CA.pem",
            "cluster 0123456789abcdef0123456789abcdef",
            "/var/lib/volumes/0123456789abcdef0123456789abcdef0123456789abcdef/_data",
            "orders-production-fencepost-0.orders-production-fencepost-headless:7100",
        ] {
            assert_eq!(hide(text), text);
        }
    }

    #[test]
    fn the_text_around_a_secret_stays() {
        let digits = "0123456789abcdef".repeat(4);
        let text = format!("`fencepost_{digits}` or `{digits}`: no");
        assert_eq!(hide(&text), "`fencepost_<hidden>` or `<hidden>`: no");
        assert!(hide_certain(&text).ends_with(&format!("<hidden>` or `{digits}`: no")));
    }
}
