//! Today's holders of a shared lock exclude and fence those of every release. See `record-shared-lock.sh`.
//!
//! The cluster knows only ordinary locks, so a plain grant of a recorded resource stands for a holder of that release.

use std::path::Path;

use fencepost::{Client, Options, grant::Ttl};
use fencepost_testing::{binary, ports, running::Running};
use serde::Deserialize;
use serde_json::Value;

use crate::{
    read, recorded,
    shell::{Shell, listening, parse},
};

const RECORD: &str = "shared-lock.json";

#[derive(Deserialize)]
struct Resources {
    exclusive: String,
    shared: String,
    fenced: Vec<String>,
}

impl Resources {
    fn read(record: &Path) -> Self {
        println!("{}", record.display());
        serde_json::from_str(&read(record)).unwrap()
    }

    fn slots(&self) -> Vec<&String> {
        let all = self.fenced.iter();
        all.filter(|name| **name != self.exclusive).collect()
    }
}

/// Also returns the node's address for clients.
fn start_node() -> (Shell, Running, String) {
    let mut shell = Shell::new(binary::path());
    let peer = format!("127.0.0.1:{}", ports::free());
    let mut node = shell.start_forming(&format!(
        "serve --data-dir node --listen 127.0.0.1:0 --http-listen 127.0.0.1:0 --free-space-floor 0 \
         --peer-listen {peer} --peers 1={peer}"
    ));
    let address = listening(&mut node)["client"].as_str().unwrap().to_owned();
    let endpoints = ("FENCEPOST_ENDPOINTS", address.clone());
    shell.variables.push(endpoints);
    shell.text("list");
    (shell, node, address)
}

fn is_granted(shell: &Shell, side: &str) -> bool {
    let line = format!("hold catalog --{side} --conflict-exit-code 0 -- echo granted");
    shell.text(&line) == "granted\n"
}

#[test]
fn an_exclusive_holder_takes_and_fences_the_recorded_resources() {
    let (shell, _node, _) = start_node();
    let text = shell.text("hold catalog --exclusive -- printenv FENCEPOST_SEQUENCERS");
    let sequencers: Vec<Value> = serde_json::from_str(&text).unwrap();
    let fenced: Vec<_> = sequencers.iter().map(|it| &it["resource"]).collect();
    let list = format!("'{}' list --output json", binary::path());
    let held = parse(&shell.text(&format!("hold catalog --exclusive -- {list}")));
    for record in recorded(RECORD) {
        let resources = Resources::read(&record);
        assert_eq!(fenced, resources.fenced.iter().collect::<Vec<_>>());
        assert_eq!(held["grants"][0]["resource"], resources.exclusive);
    }
}

#[test]
fn holders_of_the_recorded_resources_exclude_the_other_side() {
    let (shell, _node, _) = start_node();
    for record in recorded(RECORD) {
        let resources = Resources::read(&record);
        let slots = resources.slots();
        for (resource, admits_workers) in [
            (&resources.exclusive, false),
            (&resources.shared, true),
            (slots[0], true),
            (slots[slots.len() - 1], true),
        ] {
            let grant = shell.json(&format!("acquire {resource} -H old --ttl 1h"));
            assert!(!is_granted(&shell, "exclusive"), "{resource}");
            assert_eq!(is_granted(&shell, "shared"), admits_workers, "{resource}");
            shell.text(&format!("release {resource} {} -H old", grant["token"]));
            assert!(is_granted(&shell, "exclusive"), "{resource}");
        }
    }
}

/// An exclusive holder of the release would neither wait for another slot nor fence it.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_shared_holder_takes_only_a_recorded_slot() {
    let ttl = Ttl::from_ms(3_600_000).unwrap();
    for record in recorded(RECORD) {
        let (shell, _node, address) = start_node();
        let client = Client::connect([address], Options::default()).unwrap();
        let mut locks = Vec::new();
        for slot in Resources::read(&record).slots() {
            let hold = client.hold(&slot.parse().unwrap());
            locks.push(hold.ttl(ttl).await.unwrap());
        }
        assert!(!is_granted(&shell, "shared"));
        locks.pop().unwrap().release().await.unwrap();
        assert!(is_granted(&shell, "shared"));
    }
}
