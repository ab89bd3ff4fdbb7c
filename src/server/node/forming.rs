//! Finds out from its files and its surroundings whether a node may form a cluster, and how an operator would permit that.

use std::path::{Path, PathBuf};

use crate::{
    config::{ClusterSetup, Config},
    raft::{Forming, REBUILD_BY_HAND},
    store,
};

/// The data directory in the Helm chart, the manifest and `compose.yaml`.
const CONTAINER_DATA_DIR: &str = "/data/node";

/// `fencepost cluster install` leaves this copy.
const INSTALLED_BUNDLE: &str = "/etc/fencepost/node/bundle.tar";

pub(super) fn mode(config: &Config) -> Forming {
    if config.has_forming_permit() {
        let is_automatic = store::is_permit_automatic(&config.data_dir);
        Forming::Permitted { is_automatic }
    } else if config.data_dir.join(store::SEEN_CLUSTER).exists() {
        Forming::Forbidden
    } else {
        Forming::Guarded
    }
}

/// Restores the setting `join` if the node has deleted its permit since `config` was read.
pub(super) fn recheck_permit(config: &mut Config) {
    if config.has_forming_permit() && !config.data_dir.join(store::FORMING_PERMIT).exists() {
        config.cluster_setup = ClusterSetup::Join(config.cluster_setup.peers().clone());
    }
}

/// Returns `None` for a simulated node.
pub(super) fn real_data_dir(config: &Config) -> Option<PathBuf> {
    #[cfg(feature = "simulation")]
    let is_real = crate::simulation::Machine::current().is_none();
    #[cfg(not(feature = "simulation"))]
    let is_real = true;
    is_real.then(|| config.data_dir.clone())
}

pub(super) fn rebuild_step(config: &Config) -> &'static str {
    let is_pod = std::env::var_os("KUBERNETES_SERVICE_HOST").is_some();
    let has_bundle = config.tls.is_some() && Path::new(INSTALLED_BUNDLE).exists();
    step_for(&config.data_dir, is_pod, has_bundle)
}

fn step_for(data_dir: &Path, is_pod: bool, has_bundle: bool) -> &'static str {
    match data_dir == Path::new(CONTAINER_DATA_DIR) {
        true if is_pod => {
            "delete the StatefulSet and the claims of all pods, create it again, and run `fencepost cluster form`, as in \
             \"Lost volumes and growth\" in docs/reference/kubernetes.md"
        }
        true => {
            "delete all containers with their volumes, as `docker compose down --volumes` does, start them again, and run \
             `fencepost cluster form`"
        }
        false if has_bundle => {
            "run `fencepost cluster install /etc/fencepost/node/bundle.tar --new-cluster` on each node"
        }
        false => REBUILD_BY_HAND,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_deployment_gets_its_own_step() {
        for (dir, is_pod, has_bundle, part) in [
            ("/data/node", true, false, "StatefulSet"),
            ("/data/node", false, false, "down --volumes"),
            ("/var/lib/fencepost/node", false, true, INSTALLED_BUNDLE),
            (
                "/srv/locks",
                true,
                false,
                "move all their data directories away",
            ),
        ] {
            let step = step_for(dir.as_ref(), is_pod, has_bundle);
            assert!(step.contains(part), "{step}");
        }
    }
}
