//! A cluster keeps its level, and what that level stores. `record-level.sh` describes the archives.

use std::path::Path;

use fencepost_core::grant::{GrantStage, Revocation};
use fencepost_issuer::{Level, Machine};
use fencepost_server::store::{DiskStore, InstanceId, Options, Store as _};
use fencepost_testing::{running::Running, waiting::block_until};
use serde_json::{Value, json};

use crate::{
    data_directories::assert_kept, recorded, recorded_cluster::RecordedCluster, shell::Shell,
};

/// The locks under each prefix.
const LOCKS: [&str; 3] = ["finished", "revoked", "working"];

#[tokio::test]
async fn a_finalized_snapshot_has_format_5_with_the_stages_of_its_grants() {
    for archive in recorded("finalized.tar.gz") {
        let (format, machine) = stored_snapshot(&archive).await;
        assert_eq!((format, machine.level()), (5, Level::GRANT_STAGES));
        let revocation = Revocation {
            reason: Some("maintenance".parse().unwrap()),
            operator: Some("ops".parse().unwrap()),
        };
        let expected = [
            (GrantStage::Finished, None),
            (GrantStage::RevocationPending, Some(&revocation)),
            (GrantStage::Working, None),
        ];
        assert_eq!(stages(&machine), expected);
    }
}

#[tokio::test]
async fn a_snapshot_that_is_not_finalized_has_format_4() {
    for archive in recorded("not-finalized.tar.gz") {
        let (format, machine) = stored_snapshot(&archive).await;
        assert_eq!((format, machine.level()), (4, Level::INITIAL));
        assert_eq!(stages(&machine), [(GrantStage::Working, None); 3]);
    }
}

#[tokio::test]
async fn a_pending_revocation_and_a_finished_minimum_hold_continue() {
    for archive in recorded("finalized.tar.gz") {
        let (cluster, _node) = start(&archive).await;
        let shell = &cluster.shell;
        let revocation = json!({ "reason": "maintenance", "operator": "ops" });
        for prefix in ["snapshot", "log"] {
            let [finished, revoked, working] = grants(shell, prefix);
            assert_eq!(stage(&finished), json!([true, null]));
            assert_eq!(stage(&revoked), json!([false, revocation]));
            assert_eq!(stage(&working), json!([false, null]));

            let renew = format!("renew {} --holder anna", target(&revoked));
            assert_refused(shell, &renew, "revoked");
            shell.text(&format!("renew {} --holder anna", target(&working)));
            // Only for a finished job does this not wait for the end of the lease.
            let mut revoke = shell.start(&format!("revoke {}", target(&finished)));
            assert!(revoke.end().success());
        }
    }
}

#[tokio::test]
async fn a_cluster_that_is_not_finalized_stays_so_until_an_operator_finalizes_it() {
    for archive in recorded("not-finalized.tar.gz") {
        let (cluster, _node) = start(&archive).await;
        let shell = &cluster.shell;
        for grant in [grants(shell, "snapshot"), grants(shell, "log")].concat() {
            assert_eq!(stage(&grant), json!([false, null]));
        }
        let [_, grant, _] = grants(shell, "snapshot");
        let revoke = format!("revoke {}", target(&grant));
        assert_refused(shell, &revoke, "fencepost cluster finalize");
        assert_eq!(shell.json("status")["level"], 0);
        assert_eq!(shell.json("cluster status")["finalize_due"], true);

        assert_eq!(shell.json("cluster finalize")["already"], false);
        let _waiting = shell.start(&revoke);
        block_until("the revocation is pending", || {
            grants(shell, "snapshot")[1]["revocation"]["operator"] == "ops"
        });
    }
}

/// Reads the snapshot without a node, which would also apply the log. Returns its format and its state.
async fn stored_snapshot(archive: &Path) -> (u8, Machine) {
    let cluster = RecordedCluster::unpack(archive).await;
    let options = Options::new(1, InstanceId::from_bytes([1; 16]));
    let (store, _) = DiskStore::open(&cluster.shell.path("node-1"), &options).unwrap();
    let bytes = store.read_snapshot().unwrap().unwrap().read_all().unwrap();
    // The length and the type of the first record come before the magic bytes.
    assert_eq!(&bytes[3..7], b"FPST");
    let machine = Machine::read_snapshot(&*bytes).unwrap();
    assert_eq!(machine.count_grants("log/", 1), 0);
    (bytes[7], machine)
}

fn stages(machine: &Machine) -> [(GrantStage, Option<&Revocation>); 3] {
    LOCKS.map(|name| {
        let resource = format!("snapshot/{name}").parse().unwrap();
        let grant = machine.inspect(&resource).unwrap();
        (grant.stage, machine.revocation(grant.token.value()))
    })
}

/// Starts the node, and checks that it has the recorded grants and level. The shell calls it as the operator.
async fn start(archive: &Path) -> (RecordedCluster, Vec<Running>) {
    let mut cluster = RecordedCluster::unpack(archive).await;
    let ip = cluster.report["ip"].as_str().unwrap();
    cluster.shell.variables.extend([
        ("FENCEPOST_ENDPOINTS", format!("{ip}:17101")),
        ("FENCEPOST_CA", "prod/ca.pem".into()),
        ("FENCEPOST_CERT", "prod/ops.pem".into()),
        ("FENCEPOST_KEY", "prod/ops-key.pem".into()),
    ]);
    let node = cluster.start(&[1]);
    let (shell, report) = (&cluster.shell, &cluster.report);
    let varying = ["age_ms", "remaining_ms"];
    assert_kept(&report["grants"], &shell.json("list")["grants"], &varying);
    assert_eq!(shell.json("status")["level"], report["status"]["level"]);
    (cluster, node)
}

fn grants(shell: &Shell, prefix: &str) -> [Value; 3] {
    LOCKS.map(|name| shell.json(&format!("inspect {prefix}/{name}"))["grant"].take())
}

fn stage(grant: &Value) -> Value {
    json!([grant["finished"], grant["revocation"]])
}

/// The arguments that name a grant.
fn target(grant: &Value) -> String {
    format!("{} {}", grant["resource"], grant["token"])
}

fn assert_refused(shell: &Shell, line: &str, reason: &str) {
    let mut command = shell.start(line);
    assert_eq!(command.end().code(), Some(3));
    assert!(command.printed().contains(reason));
}
