//! A request with `cluster_id` has an effect only in that cluster.

use serde_json::{Value, json};

use super::expect;
use crate::nodes::{Nodes, inspect};

const OTHER: &str = "0123456789abcdef0123456789abcdef";

fn pinned(body: &Value, id: impl Into<Value>) -> Value {
    let mut body = body.clone();
    body["cluster_id"] = id.into();
    body
}

async fn header(nodes: &Nodes) -> fencepost_proto::v1::ResponseHeader {
    let response = nodes.issuer(0).inspect(inspect("r")).await.unwrap();
    response.into_inner().header.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_call_is_refused_for_another_cluster_and_works_for_its_own() {
    let nodes = Nodes::start(1).await;
    let id = header(&nodes).await.cluster_id;
    let request = json!({"resource": "r", "ttl_ms": 600_000});
    let lease = expect(&nodes, 0, "acquire", &pinned(&request, &*id), 200).await;
    assert_eq!(lease.get("cluster_id"), None, "older nodes would refuse it");
    let calls = [
        ("acquire", &json!({"resource": "free"})),
        ("inspect", &json!({"resource": "r"})),
        ("list", &json!({"prefix": "r"})),
        ("renew", &lease),
        ("admit", &lease),
        ("resume", &lease),
        ("release", &lease),
    ];

    let before = header(&nodes).await.applied_index;
    for (call, body) in calls {
        for wrong in [json!(OTHER), json!(""), json!(&id[1..]), json!(1)] {
            let refusal = expect(&nodes, 0, call, &pinned(body, wrong), 400).await;
            assert_eq!(refusal["field"], "cluster_id", "{refusal}");
            assert_eq!(refusal["effect"], "none", "{refusal}");
            assert!(!refusal.to_string().contains(&id), "the caller is unknown");
        }
    }
    assert_eq!(header(&nodes).await.applied_index, before);

    expect(&nodes, 0, "renew", &pinned(&lease, Value::Null), 200).await;
    for (call, body) in calls {
        // The resume has ended the lease.
        let status = if call == "release" { 409 } else { 200 };
        expect(&nodes, 0, call, &pinned(body, id.to_uppercase()), status).await;
    }
}

/// It could join another cluster while the call waits for a leader.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_cluster_takes_no_pinned_call() {
    let mut nodes = Nodes::prepare(3);
    nodes.run(0).await.unwrap();
    let request = pinned(&json!({"resource": "r"}), OTHER);
    let refusal = expect(&nodes, 0, "acquire", &request, 503).await;
    assert_eq!(refusal["effect"], "none", "{refusal}");
    assert!(refusal.to_string().contains("cluster_id"), "{refusal}");
}
