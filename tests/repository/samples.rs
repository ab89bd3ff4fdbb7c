//! The sample configurations in `deploy/` contain all settings with their defaults, and the times of the sample job fit together.

use fencepost_server::config::settings::{SETTINGS, Setting};

use crate::tree::{Tree, assert_none};

const SAMPLES: [&str; 2] = ["deploy/three-nodes.toml", "deploy/five-nodes.toml"];

/// Whether a line is `key = value`, `# key = default`, or the header of this table.
fn shows(line: &str, setting: &Setting) -> bool {
    let key = setting.key();
    let (line, commented) = line
        .strip_prefix("# ")
        .map_or((line, false), |rest| (rest, true));
    match line.split_once('=') {
        Some((name, _)) if name.trim() != key => false,
        Some((_, value)) if commented => {
            value.trim().trim_matches('"') == setting.default.unwrap_or_default()
        }
        Some(_) => true,
        None => line == format!("[{key}]"),
    }
}

#[test]
fn samples_name_every_setting_with_its_default() {
    let tree = Tree::read();
    let mut missing = Vec::new();
    for sample in SAMPLES {
        for setting in SETTINGS.iter() {
            if !tree.text(sample).lines().any(|line| shows(line, setting)) {
                let default = setting.default.unwrap_or_default();
                missing.push(format!(
                    "{sample}: `{}` is missing, or does not show the default `{default}`",
                    setting.key()
                ));
            }
        }
    }
    assert_none(&missing);
}

#[test]
fn the_second_pod_of_the_cron_job_outwaits_the_first() {
    let tree = Tree::read();
    let words: Vec<_> = tree.text("deploy/cronjob.yaml").split(", ").collect();
    let minutes = |option: &str| {
        let position = words.iter().position(|word| *word == option);
        let value = words[position.expect(option) + 1];
        match value.strip_suffix('h') {
            Some(hours) => 60 * hours.parse::<u32>().unwrap(),
            None => value.strip_suffix('m').unwrap().parse().unwrap(),
        }
    };
    assert!(minutes("--ttl") + minutes("--at-most") < minutes("--wait"));
}

#[test]
fn the_cron_job_does_not_start_without_the_id_of_its_cluster() {
    let tree = Tree::read();
    let manifest = tree.text("deploy/cronjob.yaml");
    let (_, pin) = manifest.split_once("FENCEPOST_CLUSTER_ID").unwrap();
    let (pin, _) = pin.split_once("- name:").unwrap();
    assert!(
        pin.contains("key: id") && !pin.contains("optional"),
        "{pin}"
    );
}
