//! What a grant costs in the network.

use super::{check, quiet};
use crate::{
    control::{PEER_PORT, address},
    observer::packets_to,
};

/// Their replies use the leader's connections. Only periodic calls go to its port.
#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn followers_do_not_call_the_leader_for_each_entry() {
    const GRANTS: u64 = 100;
    check(quiet, |mut script| async move {
        let [leader, ..] = script.start().await;
        let (node, port) = (script.node(leader), address(leader, PEER_PORT));
        let before = packets_to(port);
        for number in 0..GRANTS {
            node.try_grant(&number.to_string(), 60_000).await.unwrap();
        }
        let packets = packets_to(port) - before;
        assert!(packets < GRANTS, "{packets} packets");
    });
}
