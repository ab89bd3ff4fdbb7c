//! Finds out from its files and its surroundings whether a node may form a cluster, and how an operator would form a new one.

use std::path::{Path, PathBuf};

use crate::{
    config::Config,
    raft::{Forming, REBUILD_BY_HAND},
    store,
};

/// The data directory in the Helm chart, the manifest and `compose.yaml`.
const CONTAINER_DATA_DIR: &str = "/data/node";

pub(super) fn mode(config: &Config) -> Forming {
    match config.data_dir.join(store::SEEN_CLUSTER).exists() {
        true => Forming::Forbidden,
        false => Forming::Guarded,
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
    step_for(&config.data_dir, is_pod)
}

fn step_for(data_dir: &Path, is_pod: bool) -> &'static str {
    match data_dir == Path::new(CONTAINER_DATA_DIR) {
        true if is_pod => {
            "delete the StatefulSet and the claims of all pods, create it again, and run `fencepost cluster form`, as in \
             \"Lost volumes and growth\" in docs/reference/kubernetes.md"
        }
        true => {
            "delete all containers with their volumes, as `docker compose down --volumes` does, start them again, and run \
             `fencepost cluster form`"
        }
        false => REBUILD_BY_HAND,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_deployment_gets_its_own_step() {
        for (dir, is_pod, part) in [
            ("/data/node", true, "StatefulSet"),
            ("/data/node", false, "down --volumes"),
            ("/srv/locks", true, "move all their data directories away"),
        ] {
            let step = step_for(dir.as_ref(), is_pod);
            assert!(step.contains(part), "{step}");
        }
    }
}
