//! Holds that name their owner, and the search for their tickets.

use fencepost::HoldError;
use fencepost_testing::fake::{Action, FakeNode, grant};

use super::client;
use super::tickets::is_invalid;

#[tokio::test]
async fn each_kind_of_hold_is_found_by_its_owner() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let (client, names) = (client(&node), ["jobs".parse().unwrap()]);
    let (name, owner) = (&names[0], &"é:".repeat(22));
    let _lock = client.hold(name).owner(owner).await.unwrap();
    let _slot = client.hold_slot(name, 1).owner(owner).await.unwrap();
    let _all = client.hold_all(&names).owner(owner).await.unwrap();
    let sent = node.acquires();
    assert_ne!(sent[0].holder, sent[2].holder);
    for request in sent {
        node.configure(|node| node.grants = vec![grant("jobs", &request.holder, 5)]);
        let ticket = client.ticket_of(name, owner).await.unwrap().unwrap();
        assert!(ticket.contains(&request.holder), "{ticket}");
    }
}

#[tokio::test]
async fn a_similar_holder_is_not_the_owner() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let (client, name) = (client(&node), "jobs".parse().unwrap());
    assert_eq!(client.ticket_of(&name, "job").await.unwrap(), None);
    for holder in [
        "job",
        "job:7",
        "job:production",
        "job:7:0123456789",
        "my-job:0123456789",
        "a/b/job:0123456789",
    ] {
        node.configure(|node| node.grants = vec![grant("jobs", holder, 5)]);
        assert_eq!(client.ticket_of(&name, "job").await.unwrap(), None);
    }
}

#[tokio::test]
async fn an_invalid_owner_is_refused_before_any_call() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let (client, names) = (client(&node), ["jobs".parse().unwrap()]);
    let name = &names[0];
    for owner in ["", "a/b", "a ", "a\nb", &"x".repeat(45)] {
        let hold = client.hold(name).owner(owner);
        for error in [
            hold.clone().await.unwrap_err(),
            hold.until_held().await.unwrap_err().into(),
            client.hold_slot(name, 1).owner(owner).await.unwrap_err(),
            client.hold_all(&names).owner(owner).await.unwrap_err(),
            client.ticket_of(name, owner).await.unwrap_err().into(),
        ] {
            assert!(matches!(&error, HoldError::Failed(error) if is_invalid(error, "owner")));
            assert!(!error.is_temporary() && error.to_string().contains("44"));
        }
    }
    assert_eq!(node.count("status"), 0);
}
