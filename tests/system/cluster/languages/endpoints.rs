//! Lists of endpoints that are incomplete or wrong.

use fencepost_testing::{nodes::Cluster, waiting::TIMEOUT};

use super::{
    commands::{LONG, NO_WAIT, unique},
    driver::Driver,
    failover::{Fault, inject},
    fixture::Fixture,
    language::{JAVA, Language, reserve_all_cores, reserve_core},
    trials::meets_deadline,
};

/// One follower is enough, also through an election.
pub(super) async fn one_endpoint(language: Language) {
    let mut cluster = Cluster::new(3).await;
    let [leader, follower, _] = cluster.start_and_grant().await;
    let endpoint = cluster.layout.client_address(follower).to_string();
    let mut fixture = Fixture::new(language, &endpoint, cluster).await;
    let awaited = fixture.enqueue("awaited").await;
    inject(&mut fixture, Fault::KilledLeader, leader);
    fixture.driver.request("during", LONG, NO_WAIT);
    fixture.driver.expect("during", "held").await;
    fixture.vacate(&awaited).await;
    fixture.expect_claimed(&awaited).await;
}

/// A client acquires nothing if its endpoints belong to two clusters. It gives the second one only 200 ms to answer.
pub(super) async fn two_clusters(language: Language) {
    // On a slow machine, a new JVM cannot read two responses in this time beside other cases.
    let runs_alone = language.name == JAVA.name;
    let mut nodes = match runs_alone {
        true => Cluster::new_exclusive(2).await,
        false => Cluster::new(2).await,
    };
    for node in [1, 2] {
        let mut arguments = nodes.initial_member_args(node);
        // The value of `--peers`.
        *arguments.last_mut().unwrap() = nodes.layout.peer_list([node]);
        nodes.start_with(node, &arguments);
        nodes.wait_for_grant(node, "formed").await;
    }
    let _cores = match runs_alone {
        true => reserve_all_cores().await,
        false => vec![reserve_core().await],
    };
    meets_deadline("two clusters", async || {
        let driver = Driver::start(&mut language.command(&nodes.endpoints())).await;
        let resource = unique("ambiguous");
        driver.request(&resource, LONG, NO_WAIT);
        let event = driver.next(&resource).await;
        for node in [1, 2] {
            let client = nodes.client(node).with_deadline(TIMEOUT);
            let state = client.inspect(&resource).await.unwrap();
            let id = state.header.unwrap().cluster_id;
            if state.grant.is_some() || !event["message"].to_string().contains(&id) {
                return Err(format!(
                    "expected no grant, and an error that names cluster {id}: {event}"
                ));
            }
        }
        assert_eq!(event["kind"], "failed", "{event}");
        assert_eq!(event["temporary"], false, "{event}");
        Ok(())
    })
    .await;
}
