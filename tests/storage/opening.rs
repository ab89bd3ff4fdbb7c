//! Opening a directory that is in use or belongs to another node.

use fencepost_server::store::{
    ClusterBinding, ClusterId, DiskStore, Founder, InstanceId, OpenError, Options, Store,
};
use fencepost_testing::scratch;

use crate::fixture::*;

#[test]
fn a_directory_in_use_is_refused_with_the_pid_of_the_process() {
    let dir = scratch::in_memory();
    let (store, _) = open(dir.path()).unwrap();
    let refused = open(dir.path()).unwrap_err();
    assert!(matches!(refused, OpenError::Busy { pid: Some(pid), .. } if pid == std::process::id()));
    let text = refused.to_string();
    assert!(
        text.contains("in use by another process") && text.contains("stop that process"),
        "{text}"
    );
    drop(store);
    open(dir.path()).unwrap();
}

#[test]
fn a_start_waits_for_a_lock_that_is_about_to_be_released() {
    let dir = scratch::in_memory();
    for name in ["LOCK", "log.sled/db"] {
        drop(open(dir.path()).unwrap());
        let file = std::fs::File::open(dir.path().join(name)).unwrap();
        file.lock().unwrap();
        let exiting = std::thread::spawn(move || {
            std::thread::sleep(std::time::Duration::from_millis(300));
            drop(file);
        });
        open(dir.path()).unwrap();
        exiting.join().unwrap();
    }
}

#[test]
fn the_lock_of_a_dead_process_does_not_block_a_start() {
    let dir = scratch::in_memory();
    drop(open(dir.path()).unwrap());
    std::fs::write(dir.path().join("LOCK"), "1\n").unwrap();
    open(dir.path()).unwrap();
}

#[test]
fn a_directory_of_another_node_is_refused_with_both_ids() {
    let dir = scratch::in_memory();
    drop(open(dir.path()).unwrap());
    let other = Options {
        node_id: 4,
        ..options()
    };
    let refused = DiskStore::open(dir.path(), &other).unwrap_err();
    assert!(matches!(
        refused,
        OpenError::OtherNode {
            found: 3,
            expected: 4,
            ..
        }
    ));
    let text = refused.to_string();
    assert!(
        text.contains("belongs to node 3") && text.contains("started as node 4"),
        "{text}"
    );
    open(dir.path()).unwrap();
}

#[test]
fn a_directory_of_another_cluster_is_refused_with_both_ids() {
    let dir = scratch::in_memory();
    drop(open(dir.path()).unwrap());
    let other = Options {
        cluster: Some(ClusterId::new(0xbad)),
        ..options()
    };
    let text = DiskStore::open(dir.path(), &other).unwrap_err().to_string();
    assert!(text.contains(&ClusterId::new(0xbad).to_string()), "{text}");
    assert!(
        text.contains(&cluster().to_string()) && text.contains("empty one"),
        "{text}"
    );
    let same = Options {
        cluster: Some(cluster()),
        ..options()
    };
    DiskStore::open(dir.path(), &same).unwrap();
}

#[test]
fn the_founding_nodes_are_saved_with_the_cluster_id() {
    let dir = scratch::in_memory();
    let founders = (1..=3_u8).map(|n| Founder {
        node_id: n.into(),
        instance: InstanceId::from_bytes([n; 16]),
        address: format!("http://127.0.0.1:700{n}"),
    });
    let ready = ClusterBinding {
        founders: founders.collect(),
        ..ready()
    };
    let (store, _) = DiskStore::open(dir.path(), &options()).unwrap();
    store.bind_to_cluster(ready.clone()).unwrap();
    // An image of the running store, as after a kill.
    let image = image(dir.path());
    let (_, recovered) = DiskStore::open(image.path(), &options()).unwrap();
    assert_eq!(recovered.identity.binding(), Some(&ready));
    assert_eq!(recovered.log, fencepost_server::store::LogState::default());
}

#[test]
fn every_start_is_counted() {
    let dir = scratch::in_memory();
    for boots in 1..6 {
        let (store, recovered) = open(dir.path()).unwrap();
        assert_eq!((recovered.boots, store.boots()), (boots, boots));
    }
}

#[test]
fn an_error_names_the_directory_that_cannot_be_created() {
    let dir = scratch::in_memory();
    let file = dir.path().join("file");
    std::fs::write(&file, b"").unwrap();
    let text = DiskStore::open(&file.join("data"), &options())
        .unwrap_err()
        .to_string();
    assert!(
        text.contains("cannot create") && text.contains("file/data"),
        "{text}"
    );
}
