//! The steps of the demo. Each statement on the screen is checked when it is printed.

use fencepost::{AcquiredGrant, BootInstant};
use fencepost_core::{grant::Ttl, resource::Holder, token::TokenValue};

use super::environment::Environment;
use super::holder_process::HolderReply;
use super::nodes;
use super::screen::Screen;
use crate::output::exit::{CommandResult, Failure, UNEXPECTED};

const REPORT: &str = "daily-report";
const A_FIRST: &str = "first draft, by A";
const A_LATE: &str = "late draft, by A";
const B_WRITES: &str = "final version, by B";

/// The lease of A, in milliseconds. It is short, because the demo waits until it ends.
const A_TTL_MS: u64 = 3_000;
const B_TTL_MS: u64 = 120_000;

pub(super) async fn run(screen: &mut Screen, env: &mut Environment) -> CommandResult {
    form_cluster(screen, env).await?;
    screen.wait_for_reader().await;
    let a = grant_to_a(screen, env).await?;
    screen.wait_for_reader().await;
    let b = pause_a_and_grant_to_b(screen, env, a).await?;
    screen.wait_for_reader().await;
    resume_a(screen, env, a, &b).await?;
    screen.wait_for_reader().await;
    let c = kill_the_leader(screen, env, &b).await?;
    screen.wait_for_reader().await;
    restart_all_nodes(screen, env, &b, &c).await
}

async fn form_cluster(screen: &mut Screen, env: &mut Environment) -> CommandResult {
    screen.step("Three nodes form a cluster")?;
    screen.explain(
        "Each node is a process with its own data directory. A grant counts only when at least two of the \
         three nodes have it on disk.",
    )?;
    env.nodes.start_all()?;
    show_nodes(screen, env)?;
    let leader = env.leader(None).await?;
    screen.event(format_args!("node {} is the leader", leader.node_id))?;
    screen.check(
        true,
        "the cluster has formed, and all nodes report the same leader",
    )
}

async fn grant_to_a(screen: &mut Screen, env: &mut Environment) -> Result<TokenValue, Failure> {
    screen.step("A acquires the report")?;
    screen.explain(&format!(
        "A is a process, too. It acquires \"{REPORT}\" with a lease of {} seconds, and renews the lease while \
         it runs. The grant carries a fencing token: a number greater than that of every earlier grant. A \
         sends the token with each write, and the file remembers the highest token it has seen.",
        A_TTL_MS / 1_000
    ))?;
    env.start_holder("A", REPORT, ttl(A_TTL_MS)?)?;
    let holder = env.holder_process()?;
    let HolderReply::Granted(a) = holder.next_reply().await? else {
        return Err(Failure::new(UNEXPECTED, "A was not granted the report"));
    };
    screen.event(format_args!(
        "A (process {}) holds the report, with token {a}",
        holder.pid()
    ))?;
    holder.request_write(A_FIRST).await?;
    let reply = holder.next_reply().await?;
    screen.event(format_args!("A writes \"{A_FIRST}\" with token {a}"))?;
    screen.check(
        reply == HolderReply::Written && file_contains(env, A_FIRST, a).await?,
        format_args!("the file accepted the write, and remembers token {a}"),
    )?;
    Ok(a)
}

async fn pause_a_and_grant_to_b(
    screen: &mut Screen,
    env: &mut Environment,
    a: TokenValue,
) -> Result<AcquiredGrant, Failure> {
    screen.step("A is paused, and its lease expires")?;
    screen.explain(
        "The cause could be a long garbage collection, a suspended machine or a full disk. Here it is \
         SIGSTOP. A cannot renew its lease, and does not notice that time passes.",
    )?;
    env.holder_process()?.pause().await?;
    screen.event("A is stopped in the middle of its work")?;
    let outcome = env.acquire("B", REPORT, ttl(B_TTL_MS)?).await?;
    let Err(held) = outcome else {
        let description = "B is refused while A's lease is valid";
        screen.check(false, description)?;
        return Err(Failure::new(UNEXPECTED, description));
    };
    let by = held.holder.as_ref().map_or("nobody", Holder::as_str);
    screen.event(format_args!(
        "B is refused: {by} holds the report for about {:.1} s more",
        held.remaining.as_secs_f64()
    ))?;
    screen.check(
        by == "A" && held.token.map(|token| token.value()) == Some(a),
        "no other holder gets the report while A's lease is valid",
    )?;
    screen.event("B retries ...")?;
    let b = env
        .acquire_with_retries("B", REPORT, ttl(B_TTL_MS)?)
        .await?;
    let granted: BootInstant = env.client.now();
    let deadline = env.holder_process()?.safe_until();
    let token = b.token.value();
    screen.event(format_args!("B holds the report, with token {token}"))?;
    screen.check(
        granted > deadline,
        "B got the report only after A's own deadline had passed",
    )?;
    screen.check(
        token > a,
        format_args!("B's token is greater: {token} > {a}"),
    )?;
    env.write(&b, B_WRITES).await?;
    screen.event(format_args!("B writes \"{B_WRITES}\" with token {token}"))?;
    screen.check(
        file_contains(env, B_WRITES, token).await?,
        format_args!("the file accepted the write, and remembers token {token}"),
    )?;
    Ok(b)
}

async fn resume_a(
    screen: &mut Screen,
    env: &mut Environment,
    a: TokenValue,
    b: &AcquiredGrant,
) -> CommandResult {
    screen.step("A resumes, and writes")?;
    screen.explain(
        "For A no time has passed, so it continues with the write that it was about to make. No timeout and \
         no clock can stop this write. The file can, because A must send its token.",
    )?;
    let token = b.token.value();
    let holder = env.holder_process()?;
    holder.request_write(A_LATE).await?;
    holder.resume()?;
    screen.event(format_args!(
        "A resumes, and writes \"{A_LATE}\" with token {a}"
    ))?;
    let reply = holder.next_reply().await?;
    if let HolderReply::Stale {
        presented,
        required,
    } = &reply
    {
        screen.event(format_args!(
            "the file: stale token {presented}, required {required}"
        ))?;
    }
    let refused = HolderReply::Stale {
        presented: a,
        required: token,
    };
    screen.check(
        reply == refused,
        "the late write was refused, in the same atomic step that would have written it",
    )?;
    let unharmed = file_contains(env, B_WRITES, token).await?;
    screen.check(
        unharmed,
        format_args!("the file still contains \"{B_WRITES}\""),
    )
}

async fn kill_the_leader(
    screen: &mut Screen,
    env: &mut Environment,
    b: &AcquiredGrant,
) -> Result<AcquiredGrant, Failure> {
    screen.step("The leader is killed")?;
    screen.explain(
        "kill -9 gives the leader no chance to save anything. The other two nodes are still a majority. They \
         elect a leader that knows every earlier grant.",
    )?;
    let old = env.leader(None).await?.node_id;
    let pid = env.nodes.pid(old).unwrap_or_default();
    env.nodes.sigkill(old).await?;
    screen.event(format_args!(
        "node {old}, the leader (process {pid}), is killed"
    ))?;
    let before = screen.elapsed();
    let c = env
        .acquire_with_retries("C", "invoices", ttl(B_TTL_MS)?)
        .await?;
    let unavailable_for = screen.elapsed().saturating_sub(before);
    let (token, earlier) = (c.token.value(), b.token.value());
    screen.event(format_args!(
        "C is granted \"invoices\" with token {token}, {} ms later",
        unavailable_for.as_millis()
    ))?;
    let new = env.leader(Some(old)).await?.node_id;
    screen.event(format_args!("node {new} is the new leader"))?;
    screen.check(
        token > earlier,
        format_args!("the new leader's token is greater still: {token} > {earlier}"),
    )?;
    Ok(c)
}

async fn restart_all_nodes(
    screen: &mut Screen,
    env: &mut Environment,
    b: &AcquiredGrant,
    c: &AcquiredGrant,
) -> CommandResult {
    screen.step("All nodes are killed, and restarted from disk")?;
    screen.explain(
        "All at the same time, as in a power failure. After the restart the nodes know only what was on disk.",
    )?;
    env.nodes.sigkill_all().await?;
    screen.event(format_args!("all {} nodes are down", nodes::COUNT))?;
    env.nodes.start_all()?;
    show_nodes(screen, env)?;
    let leader = env.leader(None).await?;
    screen.event(format_args!("node {} is the leader", leader.node_id))?;
    let holder = env.current_grant(REPORT).await?;
    let is_still_held = holder
        .is_some_and(|grant| grant.holder == b.holder && grant.token.value() == b.token.value());
    screen.check(
        is_still_held,
        format_args!("B still holds the report, with token {}", b.token.value()),
    )?;
    let d = env
        .acquire_with_retries("D", "backups", ttl(B_TTL_MS)?)
        .await?;
    let (token, earlier) = (d.token.value(), c.token.value());
    screen.event(format_args!("D is granted \"backups\" with token {token}"))?;
    screen.check(
        token > earlier,
        format_args!("and the next token is greater still: {token} > {earlier}"),
    )
}

fn show_nodes(screen: &mut Screen, env: &Environment) -> CommandResult {
    for id in env.nodes.ids() {
        let (pid, endpoint) = (env.nodes.pid(id), env.nodes.endpoint(id));
        if let (Some(pid), Some(endpoint)) = (pid, endpoint) {
            screen.event(format_args!("node {id} is process {pid}, on {endpoint}"))?;
        }
    }
    Ok(())
}

/// Whether the file contains this text, written with this token.
async fn file_contains(env: &Environment, text: &str, token: TokenValue) -> Result<bool, Failure> {
    let found = env.read(REPORT).await?;
    Ok(found.is_some_and(|(value, mark)| value == text.as_bytes() && mark.token == token))
}

fn ttl(ms: u64) -> Result<Ttl, Failure> {
    Ttl::from_ms(ms).map_err(|error| Failure::new(UNEXPECTED, error))
}
