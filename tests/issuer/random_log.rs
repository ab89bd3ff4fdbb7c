//! Applies random commands to a machine and to the oracle, and compares everything visible.

use fencepost_core::resource::ResourceName;
use fencepost_issuer::{
    AppliedEntry, Bounds, Command, Event, InstanceId, LogId, Machine, NodeId, Outcome,
    encode_command,
};
use fencepost_testing::rng::Rng;

use crate::command_generator::{CommandGenerator, RESOURCES};
use crate::fixture::{cluster, machine_within, resource, token};
use crate::oracle::{Grant, Oracle};

/// Small limits, so that ids are often forgotten and grants often refused.
const BOUNDS: Bounds = Bounds {
    settled_ids_max: 12,
    live_grants_max: 4,
    grants_bytes_max: u64::MAX,
    grants_per_holder_max: 3,
    waiters_max: 4,
    waiters_per_resource_max: 2,
    marks_max: 4,
    marks_bytes_max: u64::MAX,
};

/// From this seed on, memory limits are reached before the limits of numbers.
pub(crate) const SEEDS_WITHOUT_BYTE_LIMITS: u64 = 700;

/// The other seeds stay at the initial level.
fn has_levels(seed: u64) -> bool {
    seed >= 100 && seed % 2 == 1
}

pub(crate) fn bounds_of(seed: u64) -> Bounds {
    if seed < SEEDS_WITHOUT_BYTE_LIMITS {
        return BOUNDS;
    }
    Bounds {
        // Enough for six grants and waiters, and for four marks unless their names are long.
        grants_bytes_max: 2_930,
        marks_bytes_max: 330,
        ..BOUNDS
    }
}

/// The tested machine: the real one, or one with a planted bug.
pub(crate) trait Subject {
    fn new(machine: Machine) -> Self;
    fn apply(&mut self, at: LogId, command: &Command) -> AppliedEntry;
    /// Restores the state from a snapshot.
    fn reload(&mut self);
    fn machine(&mut self) -> &mut Machine;
}

pub(crate) struct RealMachine(Machine);

impl Subject for RealMachine {
    fn new(machine: Machine) -> Self {
        Self(machine)
    }

    fn apply(&mut self, at: LogId, command: &Command) -> AppliedEntry {
        self.0.apply(at, command).unwrap()
    }

    fn reload(&mut self) {
        self.0 = through_snapshot(&self.0);
    }

    fn machine(&mut self) -> &mut Machine {
        &mut self.0
    }
}

pub(crate) fn through_snapshot(machine: &Machine) -> Machine {
    let bytes = machine.snapshot().concat();
    let restored = Machine::read_snapshot(&bytes[..]).unwrap();
    assert_eq!(
        restored.snapshot().concat(),
        bytes,
        "a snapshot of a snapshot differs"
    );
    restored
}

/// The payload of a log entry.
#[derive(Debug, Clone)]
pub(crate) enum Payload {
    Blank,
    Members(Vec<(NodeId, InstanceId)>),
    Command(Vec<u8>),
}

/// A log entry with its result.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub(crate) at: LogId,
    pub(crate) payload: Payload,
    pub(crate) applied: Option<AppliedEntry>,
    pub(crate) chain: [u8; 32],
}

/// What a run encountered, so that a test can check that it was thorough.
#[derive(Debug, Default)]
pub(crate) struct Coverage {
    pub(crate) commands: u64,
    pub(crate) reloads: u64,
    pub(crate) counts: std::collections::BTreeMap<String, u64>,
}

impl Coverage {
    fn note(&mut self, outcome: &Outcome, events: &[Event]) {
        let mut count = |name: String| *self.counts.entry(name).or_default() += 1;
        let kind = match outcome {
            Outcome::Promote(_) => "promotion",
            Outcome::Admit(_) => "admission",
            Outcome::Finish(_) => "last renewal",
            _ => "outcome",
        };
        count(format!("{kind} {}", outcome.name()));
        if let Outcome::Renew(each) = outcome {
            each.iter()
                .for_each(|renewal| count(format!("renewal {}", renewal.name())));
        }
        if let Outcome::Withdraw(each) = outcome {
            each.iter()
                .for_each(|place| count(format!("withdrawal {}", place.name())));
        }
        events
            .iter()
            .for_each(|event| count(format!("event {}", event.name())));
    }
}

/// Applies `steps` random entries. `Err` describes the first difference from the oracle.
pub(crate) fn run_random_log<S: Subject>(
    seed: u64,
    steps: u64,
    coverage: &mut Coverage,
) -> Result<Vec<Entry>, String> {
    let mut rng = Rng::new(seed);
    let mut generator = CommandGenerator::new(Rng::new(!seed));
    let mut subject = S::new(machine_within(bounds_of(seed)));
    let mut oracle = Oracle::new(cluster(), bounds_of(seed));
    let mut log = Vec::new();
    for _ in 0..steps {
        let at = generator.step();
        let (payload, applied) = match rng.below(30) {
            0 => {
                subject.machine().apply_blank(at).unwrap();
                (Payload::Blank, None)
            }
            1 => {
                let members = vec![(1 + rng.below(9), InstanceId::new(rng.next().into()))];
                subject.machine().apply_members(at, &members).unwrap();
                (Payload::Members(members), None)
            }
            _ => {
                let command = match has_levels(seed) {
                    true => generator.command_of_any_level(),
                    false => generator.command(),
                };
                let applied = subject.apply(at, &command);
                let expected = oracle.apply(at, &command);
                if (&applied.outcome, &applied.events) != (&expected.0, &expected.1) {
                    return Err(format!(
                        "seed {seed}, entry {at}\ncommand {command:#?}\ngave {applied:#?}\n\
                         the oracle expects {expected:#?}"
                    ));
                }
                generator.observe(&applied.events);
                coverage.commands += 1;
                coverage.note(&applied.outcome, &applied.events);
                (
                    Payload::Command(encode_command(&command).unwrap()),
                    Some(applied),
                )
            }
        };
        if rng.one_in(25) {
            subject.reload();
            coverage.reloads += 1;
        }
        compare_views(subject.machine(), &oracle, &mut rng)
            .map_err(|what| format!("seed {seed}, entry {at}: {what}"))?;
        log.push(Entry {
            at,
            payload,
            applied,
            chain: subject.machine().chain(),
        });
    }
    Ok(log)
}

/// Compares everything that can be read from the state.
fn compare_views(machine: &Machine, oracle: &Oracle, rng: &mut Rng) -> Result<(), String> {
    let mut live: Vec<&Grant> = oracle.live().collect();
    expect("live grants", machine.grants_len(), live.len())?;
    expect("bytes", machine.grants_bytes(), oracle.grants_bytes())?;
    expect(
        "known ids",
        machine.request_ids_len(),
        oracle.request_ids_len(),
    )?;
    expect("level", machine.level(), oracle.level)?;
    for grant in &live {
        let token = grant.token.value();
        let stage = machine.grant(token).map(|it| it.stage);
        expect("stage", stage, Some(grant.stage))?;
        expect(
            "revocation",
            machine.revocation(token),
            grant.revocation.as_deref(),
        )?;
    }
    expect("floor", u128::from(machine.floor()), oracle.floor)?;
    let last = oracle.grants.last().map(|grant| grant.token.value());
    expect("last token", machine.last_token(), last)?;
    let any = resource(RESOURCES[at_most(rng, RESOURCES.len() - 1)]);
    let inspected = machine.inspect(&any).map(|grant| grant.token);
    let expected_token = live
        .iter()
        .find(|grant| grant.resource == any)
        .map(|grant| grant.token);
    expect("inspect", inspected, expected_token)?;
    compare_queues(machine, oracle, rng)?;
    compare_marks(machine, oracle, rng)?;
    if let Some(grant) = oracle.grants.get(at_most(rng, oracle.grants.len())) {
        let token = grant.token.value();
        expect(
            "how ended",
            machine.how_ended(token),
            oracle.how_ended(token),
        )?;
    }
    live.sort_by(|one, other| one.resource.as_str().cmp(other.resource.as_str()));
    let prefix = *rng.pick(&["", "a", "a/", "ä", "z"]);
    let after = *rng.pick(&[None, Some("a"), Some("a/bb"), Some("日本")]);
    let listed = list(machine, prefix, after, 1 + at_most(rng, 3));
    let expected = live.into_iter().filter(|grant| {
        let name = grant.resource.as_str();
        name.starts_with(prefix) && after.is_none_or(|after| name > after)
    });
    expect("list", listed, expected.map(description).collect())
}

/// Compares queues, positions and the status of a random request.
fn compare_queues(machine: &Machine, oracle: &Oracle, rng: &mut Rng) -> Result<(), String> {
    expect("waiters", machine.waiters_len(), oracle.waiting().count())?;
    let mut free = Vec::new();
    for name in RESOURCES {
        let name = resource(name);
        let queue = oracle.queue_of(&name);
        let should: Vec<_> = queue
            .iter()
            .map(|place| oracle.requests[*place].key)
            .collect();
        let is: Vec<_> = machine
            .waiters(&name)
            .map(|waiter| waiter.request)
            .collect();
        expect("queue", is, should)?;
        expect(
            "queue length",
            machine.queue_len(&name) as usize,
            queue.len(),
        )?;
        if !queue.is_empty() && machine.inspect(&name).is_none() {
            free.push(name.clone());
        }
        for place in queue {
            let holder = &oracle.requests[place].holder;
            let position = machine.position(&name, holder);
            expect("position", position, Some(oracle.position(place)))?;
        }
    }
    free.sort();
    expect("promotable", machine.promotable(99), free)?;
    let mut waiting: Vec<_> = machine.waiting_requests().collect();
    let mut should: Vec<_> = oracle
        .waiting()
        .map(|request| (request.key, request.attempt))
        .collect();
    waiting.sort();
    should.sort();
    expect("waiting requests", waiting, should)?;
    if oracle.requests.is_empty() {
        return Ok(());
    }
    let any = rng.pick(&oracle.requests).key;
    expect(
        "request status",
        machine.request_status(&any),
        oracle.request_status(&any),
    )
}

/// Compares the guard register and the tokens that the issuer accounts for.
fn compare_marks(machine: &Machine, oracle: &Oracle, rng: &mut Rng) -> Result<(), String> {
    for name in RESOURCES.map(resource) {
        let (is, should) = (machine.high_water(&name), oracle.high_water(&name));
        expect("high-water mark", is, should)?;
    }
    let (is, should) = (machine.marks_len(), oracle.marks_len());
    expect("high-water marks", is, should)?;
    expect("marks' bytes", machine.marks_bytes(), oracle.marks_bytes())?;
    let last = machine.last_token().map_or(0, |token| token.get());
    let around = token((last + rng.below(3)).max(2) - 1);
    let is = machine.accounts_for(around);
    expect("accounted for", is, oracle.accounts_for(around))
}

fn at_most(rng: &mut Rng, bound: usize) -> usize {
    usize::try_from(rng.below(bound as u64 + 1)).unwrap()
}

/// Returns all pages of a listing.
fn list(machine: &Machine, prefix: &str, after: Option<&str>, limit: usize) -> Vec<String> {
    let mut listed = Vec::new();
    let mut after = after.map(str::to_owned);
    loop {
        let page = machine.list(prefix, after.as_deref(), limit);
        assert!(page.grants.len() <= limit);
        for grant in &page.grants {
            listed.push(format!(
                "{} {} {} {} {} {}",
                grant.resource,
                grant.token,
                grant.ttl,
                grant.renewals,
                grant.granted_at_ms,
                grant.expires_at_ms
            ));
        }
        if !page.more {
            return listed;
        }
        after = page
            .grants
            .last()
            .map(|grant| ResourceName::to_string(&grant.resource));
    }
}

fn description(grant: &Grant) -> String {
    format!(
        "{} {} {} {} {} {}",
        grant.resource,
        grant.token,
        grant.ttl,
        grant.renewals,
        grant.granted_at_ms,
        grant.expires_at_ms
    )
}

fn expect<T: PartialEq + std::fmt::Debug>(what: &str, is: T, should: T) -> Result<(), String> {
    if is == should {
        Ok(())
    } else {
        Err(format!("{what}: {is:?}, but the oracle expects {should:?}"))
    }
}
