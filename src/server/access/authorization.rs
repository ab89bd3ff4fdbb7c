//! The header `Authorization`, and the mistakes that callers make in it. No message quotes it.

use std::sync::Arc;

use fencepost_proto::failure::{Failure, Reason};
use http::{HeaderMap, header::AUTHORIZATION};

use super::caller::Caller;
use super::rules::AccessRules;
use super::token_hash::{TokenHash, token_hash};

#[derive(Clone, Debug)]
pub(super) struct Authorization {
    /// `None` without a token. An empty one proves nothing, even if the access file has its hash.
    hash: Option<TokenHash>,
    /// The message if the access file does not have the token.
    mistake: &'static str,
}

impl Authorization {
    pub(super) fn of(headers: &HeaderMap) -> Option<Self> {
        let Ok(header) = headers.get(AUTHORIZATION)?.to_str() else {
            let mistake = "the header Authorization has characters that are not ASCII, such as a byte order mark";
            return Some(Self {
                hash: None,
                mistake,
            });
        };
        let header = header.trim();
        let (scheme, rest) = header.split_once([' ', '\t']).unwrap_or((header, ""));
        let is_bearer = scheme.eq_ignore_ascii_case("bearer");
        // A token also works without a scheme.
        let token = if is_bearer { rest.trim() } else { header };
        let mistake = if token.is_empty() {
            "the access token in the header Authorization is empty: check the variable or file that should have it"
        } else if !is_bearer && !rest.is_empty() {
            "the header Authorization must be `Bearer TOKEN`; other schemes, such as Basic from `curl -u`, do not work"
        } else if token.contains("sha256:") {
            "the header Authorization has the hash of an access token: send only the token itself"
        } else if token.contains([' ', '"', '\'', '$']) {
            "the access token in the header Authorization has a space, a quote or `$`: send `Bearer`, and only the token"
        } else {
            "the access file does not contain the access token of this call"
        };
        let hash = (!token.is_empty()).then(|| token_hash(token));
        Some(Self { hash, mistake })
    }

    pub(super) fn caller<'a>(&self, rules: &'a AccessRules) -> Result<&'a Arc<Caller>, Failure> {
        let caller = self.hash.and_then(|hash| rules.by_token(&hash));
        caller.ok_or_else(|| Failure::new(Reason::Unauthenticated, self.mistake))
    }
}
