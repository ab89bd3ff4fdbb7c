//! The leader asks each second who answers at the members' addresses, and brings the membership up to date: it records new
//! client addresses, and continues replacements.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use super::{MemberChanges, replacement::Progress};
use crate::raft::{ChangeError, Leadership, NodeRecord, liveness::LeaderView, network::Answers};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl MemberChanges {
    pub(in crate::raft) async fn reconcile(self: Arc<Self>) {
        let mut leadership = self.live.leader().subscribe();
        let mut last_logged = String::new();
        while Leadership::wait_until_leader(&mut leadership)
            .await
            .is_some()
        {
            let obstacle = match self.check_members().await {
                Ok(Progress::Changed) => continue,
                Ok(Progress::Idle) | Err(ChangeError::NotLeader { .. } | ChangeError::Stopped) => {
                    None
                }
                Ok(Progress::Waiting(what)) => Some(what),
                Err(error) => Some(format!("the cluster ({error})")),
            };
            if let Some(obstacle) = obstacle.as_ref().filter(|new| **new != last_logged) {
                tracing::info!(waiting_for = %obstacle, "a change of the members has to wait");
            }
            last_logged = obstacle.unwrap_or_default();
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    async fn check_members(&self) -> Result<Progress, ChangeError> {
        let local = &self.local;
        let timeout = self.live.alive_timeout() + local.timing().disk_reply_timeout();
        let deadline = || (local.now() + timeout).into_std();
        self.record_confirmed_moves(deadline()).await?;
        let view = self.live.recent_view()?;
        let answers = self.ask_members(&view).await;
        self.record_client_addresses(&answers, deadline()).await?;
        self.continue_replacement(&answers, None, deadline()).await
    }

    async fn record_client_addresses(
        &self,
        answers: &Answers,
        deadline: Instant,
    ) -> Result<(), ChangeError> {
        let local = &self.local;
        let edit = |_: &LeaderView, id, record: &mut NodeRecord| {
            let advertised = if id == local.node_id() {
                Some(&local.config().client_address)
            } else {
                let peer = answers.get(&record.peer_address);
                let member = peer.filter(|peer| peer.is_member(id, record));
                member.map(|member| &member.client_address)
            };
            if let Some(address) = advertised.filter(|address| !address.is_empty()) {
                record.client_address.clone_from(address);
            }
        };
        if self.edit_records(edit, deadline).await? {
            tracing::info!("recorded the new client address of a member");
        }
        Ok(())
    }
}
