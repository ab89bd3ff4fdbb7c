//! The files with which a release has remembered its cluster still prevent a second one. See `record-known-cluster.sh`.

use std::{fs, path::Path};

use fencepost_testing::{binary, ports};
use flate2::read::GzDecoder;

use crate::{
    read, recorded,
    shell::{Shell, listening},
};

const ARCHIVE: &str = "known-cluster.tar.gz";
const SERVE: &str = "serve --issuer prod --http-listen 127.0.0.1:0 --free-space-floor 0";

fn unpack(archive: &Path) -> Shell {
    println!("{}", archive.display());
    let shell = Shell::new(binary::path());
    let archive = GzDecoder::new(fs::File::open(archive).unwrap());
    tar::Archive::new(archive).unpack(shell.path("")).unwrap();
    shell
}

#[test]
fn a_blank_node_that_has_seen_a_cluster_forms_no_other() {
    for archive in recorded(ARCHIVE) {
        let shell = unpack(&archive);
        // As the only initial member, it needs no other node to form a cluster.
        let peer = format!("127.0.0.1:{}", ports::free());
        let mut node = shell.start_forming(&format!(
            "{SERVE} --node-id 3 --data-dir blank --listen 127.0.0.1:0 --peer-listen {peer} --peers 3={peer}"
        ));
        node.wait_for("forms no cluster, because it has seen one");
    }
}

#[test]
fn a_directory_notices_another_cluster_and_keeps_its_bundles() {
    for archive in recorded(ARCHIVE) {
        let shell = unpack(&archive);
        let update = shell.text("cluster bundle --dir prod");
        assert_eq!(update.matches("unchanged").count(), 1, "{update}");

        let nodes: toml::Table = read(&shell.path("prod/nodes.toml")).parse().unwrap();
        let host = nodes["1"].as_str().unwrap();
        let peer = format!("{host}:{}", ports::free());
        let mut node = shell.start(&format!(
            "{SERVE} --data-dir second --listen {host}:0 --peer-listen {peer} --peers 1={peer} --tls-ca prod/ca.pem \
             --tls-cert prod/{host}.pem --tls-key prod/{host}-key.pem --access-file prod/access.toml"
        ));
        let client = &listening(&mut node)["client"];
        let settings = format!("issuer = 'prod'\nlisten = {client}\npeer_listen = '{peer}'\n");
        fs::write(shell.path("prod/settings.toml"), settings).unwrap();
        let refused = shell.command("cluster form --dir prod").output().unwrap();
        assert_eq!(refused.status.code(), Some(3), "{refused:?}");
        shell.text(&format!(
            "cluster form --endpoints {client} --ca prod/ca.pem --cert prod/ops.pem --key prod/ops-key.pem"
        ));
        let status = |code| {
            let mut command = shell.command("cluster status --dir prod --strict");
            let output = command.output().unwrap();
            assert_eq!(output.status.code(), Some(code), "{output:?}");
            String::from_utf8(output.stderr).unwrap()
        };

        let (known, warning) = (read(&shell.path("prod/cluster-id")), status(3));
        let expected = format!("this directory to cluster {}", known.trim());
        assert!(warning.contains(&expected), "{warning}");

        // The directory now accepts the new cluster.
        fs::remove_file(shell.path("prod/cluster-id")).unwrap();
        if shell.path("prod/pin-cluster-id").exists() {
            // Its applications still pin the old one.
            let (expected, warning) = (format!("app.env pins cluster {}", known.trim()), status(3));
            assert!(warning.contains(&expected), "{warning}");
            fs::remove_file(shell.path("prod/app.env")).unwrap();
        }
        // A busy machine adds its own warnings.
        assert_eq!(status(0).lines().find(|it| !it.contains("CPU time")), None);
    }
}

#[test]
fn a_directory_pins_its_applications_only_after_it_has_opted_in() {
    let mut pinned_by_release = Vec::new();
    for archive in recorded(ARCHIVE) {
        let shell = unpack(&archive);
        let id = read(&shell.path("prod/cluster-id"));
        let pin = shell.path("prod/pin-cluster-id");
        let check = || {
            let report = shell.text("cluster bundle --dir prod");
            assert_eq!(report.contains("accepts any cluster"), !pin.exists());
            let [app, ops] = ["prod/app.env", "prod/ops.env"].map(|file| read(&shell.path(file)));
            assert_eq!(app.contains(id.trim()), pin.exists());
            for variables in [app, ops] {
                assert_eq!(variables.contains("CLUSTER_ID"), pin.exists());
            }
        };
        let was_pinned = pin.exists();
        pinned_by_release.push(was_pinned);
        check();
        assert_eq!(pin.exists(), was_pinned);
        fs::write(&pin, "").unwrap();
        check();
    }
    assert!(pinned_by_release.contains(&true) && pinned_by_release.contains(&false));
}
