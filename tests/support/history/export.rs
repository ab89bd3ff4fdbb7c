//! Writes what the clients saw as JSON lines, for the checker in `tests/system/porcupine`. Times are nanoseconds.

use std::{
    env,
    io::{BufWriter, Write as _},
};

use serde_json::{Value, json};

use super::{Invocation, Operation, Outcome};

/// Writes the history to a new file in the directory `FENCEPOST_CHAOS_HISTORIES`, if that variable is set.
pub fn write_if_requested(operations: &[Operation]) {
    let Some(directory) = env::var_os("FENCEPOST_CHAOS_HISTORIES") else {
        return;
    };
    let file = tempfile::Builder::new()
        .prefix("history-")
        .suffix(".jsonl")
        .tempfile_in(directory)
        .expect("FENCEPOST_CHAOS_HISTORIES names a directory");
    let (file, path) = file.keep().unwrap();
    let mut writer = BufWriter::new(file);
    for operation in operations {
        let line = json!({
            "client": operation.client_id,
            "resource": operation.resource,
            "invoked_at": operation.invoked_at.as_nanos(),
            "completed_at": operation.completed_at.map(|time| time.as_nanos()),
            "call": call(&operation.invocation),
            "outcome": outcome(&operation.outcome),
        });
        writeln!(writer, "{line}").unwrap();
    }
    writer.flush().unwrap();
    println!("history: {}", path.display());
}

fn call(invocation: &Invocation) -> Value {
    match invocation {
        Invocation::Acquire {
            holder,
            request_id,
            ttl,
            wait,
            ticket,
        } => json!({
            "kind": "acquire",
            "holder": holder,
            "request_id": request_id,
            "ttl": ttl.as_nanos(),
            "wait": wait.as_nanos(),
            "ticket": ticket,
        }),
        Invocation::Renew { token, ttl } => {
            json!({ "kind": "renew", "token": token, "ttl": ttl.as_nanos() })
        }
        Invocation::Release { token } => json!({ "kind": "release", "token": token }),
        Invocation::Revoke { token } => json!({ "kind": "revoke", "token": token }),
        Invocation::Withdraw { request_id } => {
            json!({ "kind": "withdraw", "request_id": request_id })
        }
        Invocation::Inspect => json!({ "kind": "inspect" }),
        Invocation::Admit { token } => json!({ "kind": "admit", "token": token }),
        Invocation::LeaseCheck { token, until } => {
            json!({ "kind": "lease", "token": token, "until": until.as_nanos() })
        }
    }
}

fn outcome(outcome: &Outcome) -> Value {
    match outcome {
        Outcome::Granted(grant) => json!({
            "kind": "granted",
            "token": grant.token,
            "start_unknown": grant.start_unknown,
        }),
        Outcome::Renewed | Outcome::Released | Outcome::Revoked | Outcome::Admitted => {
            json!({ "kind": "ok" })
        }
        Outcome::Inspected(token) => json!({ "kind": "ok", "token": token }),
        Outcome::Stale(required) => json!({ "kind": "stale", "token": required }),
        Outcome::NeverIssued => json!({ "kind": "ahead" }),
        Outcome::HeldByOther(token) => json!({ "kind": "held", "token": token }),
        Outcome::LeftQueue(reason) => json!({ "kind": "left", "reason": reason }),
        Outcome::Refused(reason) => json!({ "kind": "refused", "reason": reason }),
        // The models know no outcome that may follow an unseen grant, except this one.
        Outcome::TicketRefused {
            is_repeat: true, ..
        } => json!({ "kind": "unknown" }),
        Outcome::TicketRefused { how, .. } => {
            json!({ "kind": "refused", "reason": format!("{how:?}") })
        }
        Outcome::Failed(reason) => json!({ "kind": "failed", "reason": reason }),
        Outcome::Unknown(reason) => json!({ "kind": "unknown", "reason": reason }),
    }
}
