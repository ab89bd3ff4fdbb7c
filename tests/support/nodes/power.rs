//! Nodes on simulated disks, and power cuts.

use super::Cluster;
use crate::{
    disk::{Disk, Loss},
    process::Process,
};

impl Cluster {
    /// Gives each initial member a disk that loses unflushed writes when its power is cut. Must be called
    /// before any node starts.
    pub fn attach_disks(&mut self) {
        for node in self.initial_members() {
            self.disks
                .insert(node, Disk::new(&self.layout.data_dir(node)));
        }
    }

    pub(super) fn unmount_disks(&mut self) {
        // A process cannot exit while one of its flushes hangs.
        self.disks.values().for_each(Disk::resume_flush);
        self.processes.clear();
        self.disks.clear();
    }

    pub fn disk(&self, node: u64) -> &Disk {
        &self.disks[&node]
    }

    /// Cuts the power of these nodes, running or not, at the same instant. Restarts their disks, but not the
    /// nodes.
    pub fn cut_power(&mut self, nodes: &[u64], loss: &Loss) {
        let running = |node| self.processes.get(node);
        // No node must send or write anything between the first cut and the last.
        nodes.iter().filter_map(running).for_each(Process::pause);
        for (nth, node) in (0..).zip(nodes) {
            self.disks[node].cut_power(loss.for_disk(nth));
        }
        for node in nodes {
            drop(self.processes.remove(node));
            self.disks
                .get_mut(node)
                .expect("the node has a disk")
                .restart();
        }
    }
}
