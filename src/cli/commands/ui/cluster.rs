//! Reads the members of the cluster, the permissions of the caller, and what callers use.

use fencepost::{Client, Error};
use serde_json::{Value, json};

use crate::output::usage::CallerListJson;
use crate::session::health::{self, MemberHealth};
use crate::session::permissions::readable;
use crate::text::duration::millis;

pub(super) async fn members(client: &Client) -> Result<Value, Error> {
    let health = health::check(client).await?;
    Ok(json!({
        "id": health.view.cluster_id,
        "issuer": health.view.issuer,
        "term": health.view.term,
        "failures_survived": health.failures_survived(),
        "refuses_grants": health.leader_refuses_grants(),
        "has_faults": health.members.iter().any(|node| node.faults().next().is_some()),
        "leases": health.view.live_leases,
        "waiters": health.view.waiters,
        "members": health.members.iter().map(member).collect::<Value>(),
    }))
}

fn member(health: &MemberHealth) -> Value {
    let own = health.own().ok();
    let problem = health
        .problems()
        .reduce(|all, next| format!("{all}. It {next}"));
    json!({
        "id": health.member.node_id.to_string(),
        "address": health.member.client_address,
        "voter": health.member.voter,
        "condition": health.condition,
        "problem": problem,
        "role": own.map(|own| own.role),
        "lag": health.lag,
        "version": own.map(|own| &own.version),
        "uptime_ms": own.map(|own| millis(own.uptime)),
    })
}

pub(super) async fn caller(client: &Client) -> Result<Value, Error> {
    let Some(caller) = client.who_am_i().await? else {
        return Ok(json!({"name": null, "readable": null}));
    };
    Ok(json!({"name": caller.name, "readable": readable(&caller)}))
}

pub(super) async fn usage(client: &Client) -> Result<Value, Error> {
    Ok(json!(CallerListJson::new(&client.callers().await?)))
}
