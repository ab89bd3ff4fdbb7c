//! Reads the access token from its file, and again when the file changes.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fencepost_core::{
    input_file,
    limits::SMALL_FILE_BYTES_MAX,
    secrets::{TOKEN_DIGITS, TOKEN_PREFIX},
};
use fencepost_tls::reload::{Reload, Reloader};
use tokio::sync::{Mutex, watch};
use tokio::task::spawn_blocking;

use super::{AccessToken, Header};
use crate::base::settings::SettingsError;

/// How long a refused call waits for the file, whose disk may hang.
const REREAD_WAIT: Duration = Duration::from_millis(250);

impl AccessToken {
    /// Returns the token in a file, for a later [`open`](Self::open).
    pub(crate) fn preload(path: &Path) -> Result<String, String> {
        let token = read(path)?;
        header(path, &token).map(|_| token)
    }

    /// Starts with the `preloaded` token if the file cannot be used any more.
    pub(crate) fn open(
        path: &Path,
        interval: Duration,
        preloaded: Option<&str>,
    ) -> Result<Self, SettingsError> {
        let token = match preloaded {
            None => read(path).map_err(SettingsError::AccessToken)?,
            Some(earlier) => path
                .is_file()
                .then(|| Self::preload(path).ok())
                .flatten()
                .filter(|token| !is_cut_off(token))
                .unwrap_or_else(|| earlier.to_owned()),
        };
        let header = header(path, &token).map_err(SettingsError::AccessToken)?;
        let (sender, current) = watch::channel((header, 0));
        let file = TokenFile {
            path: path.to_owned(),
            sender,
        };
        // A pipe can be read only once.
        let reloader = path
            .is_file()
            .then(|| Reloader::start("fencepost-token", interval, file.clone(), token))
            .transpose()
            .map_err(|error| SettingsError::Thread(error.to_string()))?;
        Ok(Self {
            current: Some(current),
            file: reloader.is_some().then(|| Arc::new(Mutex::new(file))),
            _reloader: reloader.map(Arc::new),
        })
    }

    /// Uses the token that the file has now. One read is enough, because a node has refused the old token.
    pub(crate) async fn reread(&self) {
        let (Some(file), refused) = (&self.file, self.version()) else {
            return;
        };
        let reread = async {
            let mut file = Arc::clone(file).lock_owned().await;
            if self.version() == refused {
                // The reloader reports a file that cannot be used.
                let _ = spawn_blocking(move || file.read().and_then(|token| file.publish(&token)))
                    .await;
            }
        };
        let _ = tokio::time::timeout(REREAD_WAIT, reread).await;
    }
}

#[derive(Clone)]
pub(super) struct TokenFile {
    path: PathBuf,
    sender: watch::Sender<(Header, u64)>,
}

impl TokenFile {
    fn publish(&self, token: &str) -> Result<(), String> {
        let header = header(&self.path, token)?;
        if is_cut_off(token) {
            return Err(unusable(&self.path, "the token is incomplete"));
        }
        self.sender.send_modify(|(current, version)| {
            *version += u64::from(*current != header);
            *current = header;
        });
        Ok(())
    }
}

impl Reload for TokenFile {
    type Contents = String;
    type Error = String;

    fn read(&mut self) -> Result<String, String> {
        input_file::require_regular(&self.path).map_err(|error| unusable(&self.path, error))?;
        read(&self.path)
    }

    fn apply(&mut self, token: &String) -> Result<(), String> {
        self.publish(token)?;
        tracing::info!("the access token file has changed, and is now in use");
        Ok(())
    }

    fn report(&mut self, result: Result<(), String>, is_new: bool) {
        if is_new && let Err(error) = result {
            tracing::warn!(
                %error,
                "the access token file has changed and cannot be used; the old token stays in use"
            );
        }
    }
}

fn read(path: &Path) -> Result<String, String> {
    let text = input_file::read_text(path, SMALL_FILE_BYTES_MAX);
    Ok(text
        .map_err(|error| unusable(path, error))?
        .trim()
        .to_owned())
}

fn header(path: &Path, token: &str) -> Result<Header, String> {
    if token.is_empty() || token.contains(char::is_whitespace) {
        return Err(unusable(
            path,
            "the file must contain one token and nothing else",
        ));
    }
    let mut header: Header = format!("Bearer {token}")
        .parse()
        .map_err(|_| unusable(path, "it has characters that no token has"))?;
    header.set_sensitive(true);
    Ok(header)
}

/// Returns whether this is only the start of a token of `fencepost token`. Other tokens have no known length.
fn is_cut_off(token: &str) -> bool {
    match token.strip_prefix(TOKEN_PREFIX) {
        Some(digits) => {
            digits.len() < TOKEN_DIGITS && digits.bytes().all(|digit| digit.is_ascii_hexdigit())
        }
        None => TOKEN_PREFIX.starts_with(token),
    }
}

fn unusable(path: &Path, why: impl Display) -> String {
    match path.exists() {
        true => format!("cannot use the access token in {}: {why}", path.display()),
        // The path may be the token itself, which can have any form.
        false => format!(
            "cannot open the access token file: {why}; its path is not shown, because it may be a token"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_start_of_a_token_is_cut_off_and_other_tokens_are_not() {
        let token = format!("{TOKEN_PREFIX}{}", "0f".repeat(32));
        assert!((0..token.len()).all(|end| is_cut_off(&token[..end])));
        assert!(
            ![&token, "0f0f", "fencepost_team"]
                .into_iter()
                .any(is_cut_off)
        );
    }
}
