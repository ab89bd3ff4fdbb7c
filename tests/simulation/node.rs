//! Starts, runs and ends the process of a node, as the conditions demand.

use std::error::Error;

use fencepost_issuer::Level;
use fencepost_server::{
    config::{Config, Sources},
    simulation::SimulatedDisk,
};
use fencepost_testing::rng::Rng;
use futures_util::FutureExt as _;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::{
    control::{CLIENT_PORT, Condition, Control, HTTP_PORT, Host, PEER_PORT, address},
    log,
    members::MemberChange,
    process::Process,
};

pub(crate) struct Node {
    pub(crate) process: Process,
    pub(crate) disk: SimulatedDisk,
    pub(crate) shutdown: CancellationToken,
    main: JoinHandle<Result<(), Box<dyn Error + Send + Sync>>>,
}

impl Node {
    pub(crate) fn start(control: &Control, host: Host) -> Self {
        let (process, shutdown) = (Process::start(), CancellationToken::new());
        let machine = control.machines()[&host].clone();
        let disk = machine.disk.clone();
        let sources = settings(control, host);
        let snapshot_entries = control.scenario.snapshot_entries;
        let is_old = control.old_nodes().contains(&host);
        let adjust = move |config: &mut Config| {
            config.snapshot_entries = snapshot_entries;
            if is_old {
                config.level_max = Level::INITIAL;
            }
        };
        let main = machine.serve(sources, adjust, shutdown.clone().cancelled_owned());
        Self {
            main: process.runtime.spawn(main),
            process,
            disk,
            shutdown,
        }
    }

    /// Only its removal is a reason for a node to fail.
    pub(crate) fn has_exited(&mut self, control: &Control, host: Host) -> bool {
        if !self.main.is_finished() {
            return false;
        }
        match (&mut self.main).now_or_never() {
            Some(Ok(Err(error)))
                if control.leaving.get() == Some(&host)
                    && error.to_string().contains("was removed from") =>
            {
                log::note(error);
                control.conditions().push(Condition::Killed(host));
            }
            Some(Ok(Err(error))) if error.to_string().contains("had acknowledged") => {
                log::fail(format!("DURABLE: {error}"))
            }
            Some(Ok(Err(error))) => log::fail(format!("a node has failed: {error}")),
            _ if !self.shutdown.is_cancelled() => log::fail("a node has exited unasked".into()),
            _ => {}
        }
        true
    }

    pub(crate) fn kill(self, rng: &mut Rng) {
        drop(self.process);
        let lost = self.disk.cut_power(|pending| match rng.percent(50) {
            true => 0,
            false => usize::from(rng.byte()) % (pending + 1),
        });
        log::count("writes lost in a crash", lost as u64);
    }
}

/// The initial members find their ids by their addresses, so that a blank one can take another id.
fn settings(control: &Control, host: Host) -> Sources {
    let scenario = &control.scenario;
    let is_new = host > scenario.nodes;
    let has_moved = is_new && scenario.member_change == Some(MemberChange::Move);
    let peers = (1..=scenario.nodes).map(|id| {
        let is_own = has_moved && control.leaving.get() == Some(&id);
        format!(
            "{id}={}",
            address(if is_own { host } else { id }, PEER_PORT)
        )
    });
    let mut flags = vec![
        ("data-dir", "simulated".to_owned()),
        ("issuer", "fencepost".to_owned()),
        ("audit-log", "simulated.log".to_owned()),
        ("insecure", "true".to_owned()),
        ("listen", address(host, CLIENT_PORT).to_string()),
        ("peer-listen", address(host, PEER_PORT).to_string()),
        ("http-listen", address(host, HTTP_PORT).to_string()),
        ("peers", peers.collect::<Vec<_>>().join(",")),
        // Otherwise the real limit of open files would decide it.
        ("max-connections", "128".to_owned()),
    ];
    flags.extend(
        scenario
            .flags
            .iter()
            .map(|(name, value)| (*name, (*value).to_owned())),
    );
    if scenario.avoids_leading.contains(&host) {
        flags.push(("avoid-leading", "true".to_owned()));
    }
    if is_new && !has_moved {
        flags.retain(|(name, _)| *name != "auto-replace");
        flags.push(("node-id", host.to_string()));
        for &(name, value) in control.new_node_flags.lock().unwrap().iter() {
            flags.retain(|(usual, _)| *usual != name);
            flags.push((name, value.to_owned()));
        }
    }
    Sources::from_flags(flags)
}
