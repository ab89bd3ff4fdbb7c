//! A leader with the setting `avoid_leading` hands over as soon as a healthy voter without it can lead.
//!
//! Such a node must still campaign, because it may be the only one with all committed entries. And it does not return the
//! leadership to a node that has given it up, whose fault may show only while it leads.

use std::time::Duration;

use tokio::time::sleep;

use super::{Transfers, hand_over::CHECK_INTERVAL, successor::Occasion};
use crate::raft::Leadership;

/// The pause after an attempt. It doubles each time, for a successor that fails again and again without knowing it.
const PAUSE_MIN: Duration = Duration::from_secs(2);

/// The longest pause. If there was no cause for an attempt for this long, the pauses begin anew.
const PAUSE_MAX: Duration = Duration::from_secs(600);

impl Transfers {
    pub(in crate::raft) async fn avoid_leading(self) {
        if !self.local.avoids_leading() {
            return;
        }
        let mut leadership = self.live.leader().subscribe();
        let (mut pause, mut paused_until) = (PAUSE_MIN, self.local.now());
        while Leadership::wait_until_leader(&mut leadership)
            .await
            .is_some()
        {
            let view = self.live.recent_view().ok();
            let preferred = view.and_then(|view| self.successor(Occasion::Setting, &view, None));
            if preferred.is_none() {
                sleep(CHECK_INTERVAL).await;
                continue;
            }
            let Some(to) = self.find_successor(Occasion::Setting).await else {
                sleep(PAUSE_MIN).await;
                continue;
            };
            if self.local.now() > paused_until + PAUSE_MAX {
                pause = PAUSE_MIN;
            }
            tracing::info!(to, "handing the leadership over because of avoid_leading");
            if let Err(error) = self.transfer_to(to, true, self.deadline()).await {
                tracing::warn!(%error, "could not transfer leadership");
            }
            sleep(pause).await;
            (pause, paused_until) = ((pause * 2).min(PAUSE_MAX), self.local.now());
        }
    }
}
