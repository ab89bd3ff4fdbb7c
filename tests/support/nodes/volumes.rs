//! Nodes without fixed ids, which replace members that lost their volumes.
//!
//! The harness keeps calling a node by the number of its addresses, whichever id it has.

use std::{fs, path::PathBuf, time::Duration};

use super::Cluster;
use crate::waiting::eventually;

/// An optimized build waits for 30 s of silence, and for up to 30 s more after a change of the leader.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(90);

impl Cluster {
    /// Starts nodes without `--node-id` from now on.
    pub fn omit_node_ids(&mut self) {
        self.has_node_ids = false;
    }

    /// Starts nodes with `--auto-replace` from now on.
    pub fn use_auto_replace(&mut self) {
        self.omit_node_ids();
        self.settings.push("--auto-replace".into());
    }

    /// Shortens the silence before a replacement, in debug builds that start from now on.
    pub fn replace_after(&mut self, silence: Duration) {
        self.replace_after = Some(silence);
    }

    /// Kills a node and gives it an empty volume. Returns a copy of the lost one, for [`Self::restore_data`].
    pub fn lose_volume(&mut self, node: u64) -> PathBuf {
        self.kill(node);
        let copy = self.copy_data(node);
        let data = self.layout.data_dir(node);
        #[cfg(feature = "system")]
        let had_disk = self.disks.remove(&node).map(drop).is_some();
        fs::remove_dir_all(&data).unwrap();
        #[cfg(feature = "system")]
        if had_disk {
            self.disks.insert(node, crate::disk::Disk::new(&data));
        }
        copy
    }

    /// The id that a running node has at present.
    pub async fn node_id(&self, node: u64) -> Option<u64> {
        Some(self.status(node).await?.header?.node_id)
    }

    /// The ids of the voters and of the learners, as a node knows them.
    pub async fn members(&self, node: u64) -> Option<(Vec<u64>, Vec<u64>)> {
        let members = self.status(node).await?.members;
        let ids = |voter| {
            let chosen = members.iter().filter(|member| member.voter == voter);
            chosen.map(|member| member.node_id).collect()
        };
        Some((ids(true), ids(false)))
    }

    /// Waits until all initial members run, and know that they are the only members and all vote. Returns their ids.
    pub async fn wait_until_all_vote(&self) -> Vec<u64> {
        eventually("all nodes vote", REPLACEMENT_TIMEOUT, async || {
            let mut ids = Vec::new();
            for node in self.initial_members() {
                ids.push(self.node_id(node).await?);
            }
            let mut voters = ids.clone();
            voters.sort_unstable();
            let expected = (voters, Vec::new());
            for node in self.initial_members() {
                self.members(node).await.filter(|now| *now == expected)?;
                let status = self.status(node).await?;
                // A blank node may have the id of a member that it knows nothing about.
                status.in_touch.then_some(())?;
            }
            Some(ids)
        })
        .await
    }
}
