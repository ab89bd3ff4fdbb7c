//! A list shows the held locks under a prefix, a page at a time.

use serde_json::{Value, json};

use super::expect;
use crate::nodes::Nodes;

fn resources(page: &Value) -> Vec<&str> {
    let grants = page["grants"].as_array().unwrap().iter();
    grants.map(|it| it["resource"].as_str().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_have_the_grants_of_a_prefix_in_order() {
    let nodes = Nodes::start(1).await;
    let call = async |name, body: Value| expect(&nodes, 0, name, &body, 200).await;
    let empty = json!({"grants": [], "next_page_token": null});
    assert_eq!(call("list", json!({"prefix": "pool/"})).await, empty);
    for resource in ["pool/ü &", "pool/b", "pool", "pool/a"] {
        call("acquire", json!({"resource": resource, "ttl_ms": 600_000})).await;
    }

    let first = call("list", json!({"prefix": "pool/", "page_size": 2})).await;
    assert_eq!(resources(&first), ["pool/a", "pool/b"]);
    let inspected = call("inspect", json!({"resource": "pool/a"})).await;
    for field in ["holder", "token", "ttl_ms"] {
        assert_eq!(first["grants"][0][field], inspected["grant"][field]);
    }
    let next = json!({"prefix": "pool/", "page_token": first["next_page_token"]});
    let last = call("list", next).await;
    assert_eq!(resources(&last), ["pool/ü &"]);
    assert_eq!(last["next_page_token"], Value::Null);
    assert_eq!(
        resources(&call("list", json!({"prefix": ""})).await).len(),
        4
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_field_is_named() {
    let nodes = Nodes::start(1).await;
    for (field, body) in [
        ("prefix", json!({})),
        ("prefix", json!({"prefix": "x".repeat(161)})),
        ("resource", json!({"resource": "pool/"})),
        ("page_size", json!({"prefix": "", "page_size": 1_001})),
        ("page_token", json!({"prefix": "a/", "page_token": "b"})),
    ] {
        let refusal = expect(&nodes, 0, "list", &body, 400).await;
        assert_eq!(refusal["field"], field, "{refusal}");
    }
}
