//! Guards that use the cluster's register. Each presents recent and old tokens to one node, whether it leads or not.

use std::sync::{Mutex, PoisonError, atomic::Ordering};

use crate::{rng::Rng, test_client::TestClient};

use super::client::RunState;

/// How many tokens are kept. Old tokens simulate late holders.
const REMEMBERED: usize = 300;

/// How many of the newest tokens are used most of the time.
const RECENT: usize = 12;

/// Granted tokens with their resources, the newest last.
#[derive(Debug, Default)]
pub struct GrantedTokens(Mutex<Vec<(String, u64)>>);

impl GrantedTokens {
    pub(super) fn add(&self, resource: &str, token: u64) {
        let mut tokens = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        tokens.push((resource.to_owned(), token));
        if tokens.len() > REMEMBERED {
            tokens.remove(0);
        }
    }

    /// Returns a random token, usually a recent one.
    pub(super) fn pick(&self, rng: &mut Rng) -> Option<(String, u64)> {
        let tokens = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let from = match rng.percent(70) {
            true => tokens.len().saturating_sub(RECENT),
            false => 0,
        };
        let from = &tokens[from..];
        (!from.is_empty()).then(|| rng.pick(from).clone())
    }
}

/// Presents tokens until [`RunState::stop`] is set.
pub async fn run(mut client: TestClient, node: u64, state: RunState) {
    while !state.stop.load(Ordering::Relaxed) {
        state.load.pause(client.rng.millis(5, 40)).await;
        if !state.are_reads_paused.load(Ordering::Relaxed)
            && let Some((resource, token)) = state.tokens.pick(&mut client.rng)
        {
            client.prefer(node).admit(&resource, token).await;
        }
    }
}
