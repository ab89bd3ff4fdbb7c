//! One pass over the list of grants, which tells older grants from newer ones by their tokens.
//!
//! The list may have a million grants, so the command does not keep it: one pass counts, and a second one revokes. The
//! pages show different moments, but the second pass must find nothing that the first has not counted.
//!
//! So both use the same *bound*: a token that was issued before the first pass began. Tokens only increase, also across
//! elections, and a grant keeps its token, resource and holder for life. A grant up to the bound that the second pass finds
//! was therefore live during the whole first pass, which has counted it. Every later grant is above the bound: also one
//! to a waiter, or to the same holder again.
//!
//! The highest token *in* the first pass would be no such bound. A late page may raise it above a grant that was made
//! meanwhile, on a page that was already read.

use fencepost::{Client, Error, LiveGrant, NodeStatus, Page};

use crate::session::page_size;

/// Returns the bound for passes that begin after this call, and the status of a node.
pub(super) async fn find_bound(client: &Client, prefix: &str) -> Result<(u64, NodeStatus), Error> {
    // A status may be out of date, which is safe, but leaves grants out. A list is not, and it tells the client the
    // leader, which it then asks for the status.
    let page = client.list(prefix, page_size(), None).await?;
    let status = client.status().await?;
    let tokens = page.grants.iter().map(|grant| grant.token.value());
    let bound = tokens.chain(status.last_token).max();
    Ok((bound.map_or(0, |token| token.get()), status))
}

/// The grants of one page, in the order of their names.
pub(super) struct ScannedPage {
    /// Those up to the bound.
    pub(super) older: Vec<LiveGrant>,
    pub(super) newer: Vec<LiveGrant>,
}

pub(super) struct Scan<'a> {
    prefix: &'a str,
    bound: u64,
    /// How many more grants above the bound the pass may read. A leak with ascending names can extend the list faster than
    /// it is read, so that there is never a last page.
    newer_left: usize,
    position: Position,
}

enum Position {
    Start,
    Before(String),
    End,
    CutShort,
}

impl<'a> Scan<'a> {
    /// Starts a pass that gives up after more than `newer_max` grants above `bound`.
    pub(super) fn new(prefix: &'a str, bound: u64, newer_max: usize) -> Self {
        Self {
            prefix,
            bound,
            newer_left: newer_max,
            position: Position::Start,
        }
    }

    pub(super) async fn next(&mut self, client: &Client) -> Result<Option<ScannedPage>, Error> {
        let token = match &self.position {
            Position::Start => None,
            Position::Before(token) => Some(token.as_str()),
            Position::End | Position::CutShort => return Ok(None),
        };
        let page = client.list(self.prefix, page_size(), token).await?;
        Ok(Some(self.advance(page)))
    }

    fn advance(&mut self, page: Page) -> ScannedPage {
        let is_older = |grant: &LiveGrant| grant.token.value().get() <= self.bound;
        let (older, newer): (_, Vec<_>) = page.grants.into_iter().partition(is_older);
        self.position = match (page.next, self.newer_left.checked_sub(newer.len())) {
            (None, _) => Position::End,
            (Some(_), None) => Position::CutShort,
            (Some(token), Some(left)) => {
                self.newer_left = left;
                Position::Before(token)
            }
        };
        ScannedPage { older, newer }
    }

    /// Whether the pass has given up before the end of the list.
    pub(super) fn is_cut_short(&self) -> bool {
        matches!(self.position, Position::CutShort)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use fencepost_core::grant::Ttl;
    use fencepost_core::token::{Token, TokenValue};

    use super::*;

    /// A page that is not the last one.
    fn page(tokens: &[u64]) -> Page {
        let grant = |&token: &u64| LiveGrant {
            resource: format!("leak/{token}").parse().unwrap(),
            holder: "me".parse().unwrap(),
            token: Token::new(TokenValue::new(token).unwrap(), 1, token),
            ttl: Ttl::from_ms(1_000).unwrap(),
            remaining: Duration::ZERO,
            renewals: 0,
            granted_at_unix_ms: 0,
            expires_at_unix_ms: 0,
            revocation: None,
            is_finished: false,
        };
        Page {
            grants: tokens.iter().map(grant).collect(),
            next: Some("next".to_owned()),
        }
    }

    #[test]
    fn a_pass_gives_up_on_a_list_that_keeps_growing() {
        let mut scan = Scan::new("leak/", 10, 3);
        for (tokens, older, is_cut_short) in [
            (&[1, 2, 3, 4, 5][..], 5, false),
            (&[10, 11, 12], 1, false),
            (&[13], 0, false),
            (&[14, 9], 1, true),
        ] {
            assert_eq!(scan.advance(page(tokens)).older.len(), older);
            assert_eq!(scan.is_cut_short(), is_cut_short, "{tokens:?}");
        }
    }
}
