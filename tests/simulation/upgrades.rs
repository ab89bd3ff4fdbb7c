//! Rolling upgrades and downgrades, which an operator carries out while the other faults go on.
//!
//! An old node only offers a lower level. It could still apply all entries, so [`levels`](crate::levels) checks that it never
//! has to.

use std::time::Duration;

use fencepost_issuer::Level;
use fencepost_testing::history::{Timestamp, calls::CallFailure, recorder::Recorder};
use tokio::time::sleep;

use crate::{
    clients::node_clients,
    control::{Condition, Host},
    faults::Nemesis,
    log,
    script::POLL_INTERVAL,
};

/// Longer than a step, so that the process is gone.
const DOWNTIME: Duration = Duration::from_millis(20);

pub(crate) const SITUATIONS: [&str; 3] = [DOWNGRADED, REFUSED, FINALIZED];
const DOWNGRADED: &str = "levels: a node is downgraded";
const REFUSED: &str = "levels: an old member prevents finalizing";
const FINALIZED: &str = "levels: an operator finalizes";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    Old,
    New,
}

/// What the operator has done so far.
#[derive(Debug, Default)]
pub(crate) struct UpgradeRecord {
    /// Since when no node has been old.
    pub(crate) upgraded_at: Option<Timestamp>,
    /// When the first call of `Finalize` was sent that may have raised the level.
    pub(crate) finalized_at: Option<Timestamp>,
}

impl Nemesis {
    /// Kills the nodes, and lets them start again with this version.
    pub(crate) async fn install(&self, hosts: &[Host], version: Version) {
        let _killed = self
            .control
            .impose(hosts.iter().copied().map(Condition::Killed));
        sleep(DOWNTIME).await;
        log::note(format_args!(
            "the hosts {hosts:?} get the version {version:?}"
        ));
        let mut old_nodes = self.control.old_nodes();
        old_nodes.retain(|host| !hosts.contains(host));
        old_nodes.extend(hosts.iter().filter(|_| version == Version::Old));
    }

    /// Upgrades the nodes one at a time, takes some of them back, and calls `Finalize` at any time.
    pub(crate) async fn upgrade_at_random(
        mut self,
        recorder: &Recorder,
        record: &mut UpgradeRecord,
    ) -> ! {
        let nodes = node_clients(&self.control);
        // A cluster without a floor counts as new, and needs no operator.
        while !self
            .rng
            .pick(&nodes)
            .status()
            .await
            .is_ok_and(|it| it.floor > 0)
        {
            sleep(POLL_INTERVAL).await;
        }
        loop {
            sleep(self.rng.millis(0, 400)).await;
            let old = Vec::from_iter(self.control.old_nodes().iter().copied());
            let any = *self.rng.pick(&self.control.node_hosts());
            match self.rng.below(10) {
                0..6 if !old.is_empty() => {
                    let host = *self.rng.pick(&old);
                    self.restart_as(host, Version::New).await;
                    record.upgraded_at = (old.len() == 1).then(|| recorder.now());
                }
                6 if record.finalized_at.is_none() && !old.contains(&any) => {
                    self.restart_as(any, Version::Old).await;
                    record.upgraded_at = None;
                    log::count(DOWNGRADED, 1);
                }
                _ => {
                    // The future may be dropped during the call.
                    let earlier = record.finalized_at;
                    record.finalized_at = earlier.or(Some(recorder.now()));
                    if !self.may_finalize(any).await {
                        record.finalized_at = earlier;
                    }
                }
            }
        }
    }

    /// Repeats `fencepost cluster finalize` until the cluster has the newest level.
    pub(crate) async fn finalize(&self) {
        let nodes = node_clients(&self.control);
        let first = self
            .control
            .leader()
            .map_or(0, |host| usize::from(host) - 1);
        for node in nodes.iter().cycle().skip(first) {
            let result = node.finalize().await;
            log::note(format_args!("the operator's call: {result:?}"));
            if result.is_ok_and(|it| it.level == Level::NEWEST.get()) {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The node may have time to hand over its leadership.
    async fn restart_as(&mut self, host: Host, version: Version) {
        let _stopped = self.control.impose([Condition::Stopped(host)]);
        sleep(self.rng.millis(0, 200)).await;
        self.install(&[host], version).await;
    }

    /// Calls `Finalize` once. Returns false if the call has certainly not raised the level.
    async fn may_finalize(&self, host: Host) -> bool {
        let result = node_clients(&self.control)[usize::from(host) - 1]
            .finalize()
            .await;
        log::note(format_args!("the operator's call: {result:?}"));
        match result {
            Ok(response) => {
                log::count(FINALIZED, u64::from(!response.already));
                // An old leader knows no higher level.
                response.level > 0
            }
            Err(status) => {
                let failure = CallFailure::from(&status);
                log::count(
                    REFUSED,
                    u64::from(failure.message.contains("older version")),
                );
                !failure.has_no_effect
            }
        }
    }
}
