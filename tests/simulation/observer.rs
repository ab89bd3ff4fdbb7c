//! Notes when the nodes wrote their audit lines, and under which circumstances, for the checks of single calls.

use std::{cell::RefCell, collections::BTreeMap, net::SocketAddr, ops::Range, time::Duration};

use fencepost_testing::{
    checks::protocol::{Circumstances, MachineClock},
    history::audit::NodeAudit,
};

use crate::{
    control::{CLIENT_HOST, Condition, Control, Host},
    filters::Filter,
    scenario::Scenario,
};

/// Longer than the packets that a fault has delayed need to arrive.
const AFTEREFFECT: Duration = Duration::from_secs(1);

thread_local! {
    /// Each length of an audit log, with the end of the step in which it was reached.
    static LENGTHS: RefCell<BTreeMap<Host, Vec<(usize, Duration)>>> = RefCell::default();
    static CONDITIONS: RefCell<Vec<(Condition, Range<Duration>)>> = RefCell::default();
    static OBSERVED: RefCell<Circumstances> = RefCell::default();
    static PACKETS: RefCell<BTreeMap<SocketAddr, u64>> = RefCell::default();
    static CAPTURES: RefCell<BTreeMap<SocketAddr, Vec<u8>>> = RefCell::default();
}

/// Returns the data that is sent to this address during the next `time`.
pub(crate) async fn capture(to: SocketAddr, time: Duration) -> Vec<u8> {
    CAPTURES.with_borrow_mut(|all| all.insert(to, Vec::new()));
    tokio::time::sleep(time).await;
    CAPTURES.with_borrow_mut(|all| all.remove(&to).unwrap())
}

pub(crate) fn record_packet(to: SocketAddr, data: &[u8]) {
    CAPTURES.with_borrow_mut(|all| {
        if let Some(captured) = all.get_mut(&to) {
            captured.extend(data);
        }
    });
    PACKETS.with_borrow_mut(|all| *all.entry(to).or_default() += 1);
}

/// How many packets with data were sent to this address.
pub(crate) fn packets_to(address: SocketAddr) -> u64 {
    PACKETS.with_borrow(|all| all.get(&address).copied().unwrap_or(0))
}

pub(crate) fn add_clock(host: Host, clock: MachineClock) {
    OBSERVED.with_borrow_mut(|observed| observed.clocks.insert(host.into(), clock));
}

/// The highest term of a vote on any disk.
pub(crate) fn last_synced_term() -> u64 {
    OBSERVED.with_borrow(|observed| observed.campaigns.keys().copied().next_back().unwrap_or(0))
}

/// Must be called after the nodes have run for this step.
pub(crate) fn observe(control: &Control, conditions: &[Condition], step: Range<Duration>) {
    LENGTHS.with_borrow_mut(|all| {
        for (host, machine) in control.machines().iter() {
            let (lengths, len) = (
                all.entry(*host).or_default(),
                machine.audit_log.lock().unwrap().len(),
            );
            if lengths.last().map_or(0, |(known, _)| *known) < len {
                lengths.push((len, step.end));
            }
        }
    });
    for condition in conditions.iter().filter(|it| impaired_host(it).is_some()) {
        CONDITIONS.with_borrow_mut(|all| extend(all, *condition, &step));
    }
    OBSERVED.with_borrow_mut(|observed| {
        // A candidate saves its vote before it can win.
        for vote in control.machines().values().filter_map(|it| it.disk.vote()) {
            observed.campaigns.entry(vote.term).or_insert(step.start);
        }
        for condition in conditions {
            if let Condition::WrongClock(host, _) = *condition {
                observed.clocks.remove(&host.into());
            }
        }
        observe_faults(observed, &control.scenario, conditions, &step);
    });
}

fn observe_faults(
    observed: &mut Circumstances,
    scenario: &Scenario,
    conditions: &[Condition],
    step: &Range<Duration>,
) {
    let hosts = 1..=scenario.machines();
    for to in hosts.clone() {
        let (mut is_isolated, mut is_blocked) = (true, true);
        for from in hosts.clone().filter(|from| *from != to) {
            let has =
                |condition: fn(Host, Host) -> Condition| conditions.contains(&condition(from, to));
            if has(Condition::Cut) || has(Condition::Held) {
                extend(&mut observed.silent_links, (from.into(), to.into()), step);
            } else {
                is_isolated = false;
                is_blocked &= has(Condition::Blocked);
            }
        }
        for (periods, applies) in [
            (&mut observed.isolations, is_isolated),
            (&mut observed.blockades, is_blocked),
            (
                &mut observed.pauses,
                conditions.contains(&Condition::Paused(to)),
            ),
        ] {
            if applies {
                extend(periods, to.into(), step);
            }
        }
    }
}

/// Adds a step to the last period of `what`, or begins a new one.
fn extend<T: PartialEq>(periods: &mut Vec<(T, Range<Duration>)>, what: T, step: &Range<Duration>) {
    match periods.iter_mut().rfind(|(known, _)| *known == what) {
        Some((_, time)) if time.end >= step.start => time.end = step.end,
        _ => periods.push((what, step.clone())),
    }
}

/// There was no fault until the end of `healthy`.
pub(crate) fn circumstances(scenario: &Scenario, healthy: Range<Duration>) -> Circumstances {
    // The number of voters is not known while it changes.
    let followers_min = match scenario.member_change {
        Some(_) => 1,
        None => scenario.nodes / 2,
    };
    Circumstances {
        silent_links_max: (scenario.machines() - 1 - followers_min).into(),
        resolution: scenario.step,
        impairments: impairments(),
        election_max: scenario.election_max(),
        healthy,
        call_time: scenario.call_time(),
        ..OBSERVED.with_borrow(Clone::clone)
    }
}

/// Parses an audit log, and adds the time to each line.
pub(crate) fn audit(host: Host, text: &[u8]) -> NodeAudit {
    let (mut audit, mut start) = (NodeAudit::parse(host.into(), ""), 0);
    LENGTHS.with_borrow(|all| {
        for (end, seen_at) in &all[&host] {
            let part = NodeAudit::parse(audit.node, str::from_utf8(&text[start..*end]).unwrap());
            for mut line in part.lines {
                line.seen_at = *seen_at;
                audit.lines.push(line);
            }
            audit.torn_lines += part.torn_lines;
            start = *end;
        }
    });
    audit
}

/// When each node did not run, or could not talk to the clients without the library.
fn impairments() -> Vec<(u64, Range<Duration>)> {
    let impairment = |(condition, time): &(Condition, Range<Duration>)| {
        let end = match condition {
            // TCP doubles the intervals at which it repeats a packet.
            Condition::Cut(..) | Condition::PoweredOff(_) => {
                time.end + (time.end - time.start) + AFTEREFFECT
            }
            Condition::Delayed(..) => time.end + AFTEREFFECT,
            _ => time.end,
        };
        Some((impaired_host(condition)?.into(), time.start..end))
    };
    CONDITIONS.with_borrow(|all| all.iter().filter_map(impairment).collect())
}

fn impaired_host(condition: &Condition) -> Option<Host> {
    match *condition {
        Condition::Filtered(_, Filter::Rejecting) => None,
        Condition::Killed(host)
        | Condition::PoweredOff(host)
        | Condition::Stopped(host)
        | Condition::Paused(host)
        | Condition::SomeHeld(host, _)
        | Condition::Filtered(host, _)
        | Condition::Delayed(host, _)
        | Condition::Resetting(host)
        | Condition::Held(host, CLIENT_HOST)
        | Condition::Held(CLIENT_HOST, host)
        | Condition::Cut(host, CLIENT_HOST)
        | Condition::Cut(CLIENT_HOST, host) => Some(host),
        Condition::Held(..)
        | Condition::Cut(..)
        | Condition::Blocked(..)
        | Condition::SlowDisk(..)
        | Condition::WrongClock(..) => None,
    }
}
