//! A forecast names the grant that the release then makes, whatever lies between the state and that entry.

use fencepost_core::grant::{ClusterId, LeftHow, RequestId, Revocation, Ttl};
use fencepost_core::resource::{Holder, IssuerName, ResourceName};
use fencepost_core::token::TokenValue;
use fencepost_issuer::{
    Acquire, Command, DueLease, Event, Expire, Finish, Level, LogId, Machine, Promote, RaiseFloor,
    RaiseLevel, Release, Renew, Renewal, RequestKey, Revoke, Withdraw, Withdrawal,
};

/// The index of the first entry after [`start`].
const NEXT: u64 = 6;

fn acquire(resource: &str, holder: &str, id: u8, wait_ms: u32) -> Acquire {
    let resource = ResourceName::new(resource).unwrap();
    let holder = Holder::new(holder).unwrap();
    Acquire {
        request: RequestKey::new(&RequestId::from([id; 16]), &resource, &holder),
        resource,
        holder,
        ttl: Ttl::default(),
        attempt: 1,
        asked_at: None,
        wait_ms,
        stamped_at_ms: 1,
    }
}

/// The token of the entry at `index` in term 1.
fn token(index: u64) -> TokenValue {
    TokenValue::new((1 << 16) + index).unwrap()
}

fn release(token: TokenValue) -> Command {
    Command::Release(Release {
        token,
        stamped_at_ms: 1,
    })
}

fn raise_level() -> Command {
    Command::RaiseLevel(RaiseLevel {
        level: Level::GRANT_STAGES,
        stamped_at_ms: 1,
    })
}

/// Anna has `a` with the first token, and Emil `b` with the second. Ben and Cleo wait for `a`.
fn start() -> Machine {
    let mut machine = Machine::new(IssuerName::new("test").unwrap(), ClusterId::new(1));
    let requests = [("a", "anna"), ("b", "emil"), ("a", "ben"), ("a", "cleo")];
    let commands = requests.map(|(name, holder)| Command::Acquire(acquire(name, holder, 0, 9)));
    for (index, command) in (1..).zip(commands.into_iter().chain([raise_level()])) {
        machine.apply(LogId::new(1, index), &command).unwrap();
    }
    machine
}

fn commands_of_holders() -> Vec<Command> {
    let mut all = vec![Command::Acquire(acquire("b", "ben", 1, 9))];
    for holder in ["anna", "ben", "cleo", "dora"] {
        for (id, wait_ms) in [(0, 9), (1, 9), (2, 0)] {
            all.push(Command::Acquire(acquire("a", holder, id, wait_ms)));
        }
        let request = acquire("a", holder, 0, 9).request;
        all.push(Command::Withdraw(Withdraw {
            withdrawals: vec![Withdrawal {
                request,
                attempt: 1,
            }],
            how: LeftHow::Withdrawn,
            stamped_at_ms: 1,
        }));
    }
    all
}

fn commands_for(token: TokenValue) -> [Command; 5] {
    let (renewal, stamped_at_ms) = (Renewal { token, ttl: None }, 1);
    let revoke = Revoke {
        resource: ResourceName::new("a").unwrap(),
        token,
        revocation: Revocation::default(),
        stamped_at_ms,
    };
    [
        release(token),
        Command::Revoke(revoke.clone()),
        Command::BeginRevocation(revoke),
        Command::Finish(Finish {
            renewal,
            stamped_at_ms,
        }),
        Command::Renew(Renew {
            renewals: vec![renewal],
            stamped_at_ms,
        }),
    ]
}

fn commands() -> Vec<Command> {
    let mut all = commands_of_holders();
    all.extend([1, 2, NEXT].map(token).into_iter().flat_map(commands_for));
    for indexes in [&[1][..], &[2], &[2, 1]] {
        let due = |index: &u64| DueLease {
            token: token(*index),
            renewals: 0,
        };
        all.push(Command::Expire(Expire {
            leases: indexes.iter().map(due).collect(),
            stamped_at_ms: 1,
        }));
    }
    all.push(Command::Promote(Promote {
        resource: ResourceName::new("a").unwrap(),
        stamped_at_ms: 1,
    }));
    all.push(Command::RaiseFloor(RaiseFloor {
        above: 1 << 30,
        stamped_at_us: 1 << 31,
    }));
    all.push(raise_level());
    all
}

/// Returns how many of the states before the last entry have made a forecast.
fn check(entries: &[(LogId, Command)]) -> usize {
    let (mut machine, mut forecasts, mut granted) = (start(), Vec::new(), None);
    for (at, command) in entries {
        if let Some(forecast) = machine.forecast(entries) {
            let by_token = machine.forecast_of_token(entries, forecast.token.value());
            assert_eq!(by_token.map(|it| it.token), Some(forecast.token));
            forecasts.push((forecast.token, forecast.waiter.request));
        }
        let events = machine.apply(*at, command).unwrap().events;
        granted = events.iter().find_map(|event| match event {
            Event::Granted { token, request, .. } => Some((*token, *request)),
            _ => None,
        });
    }
    for forecast in &forecasts {
        assert_eq!(Some(*forecast), granted, "{entries:?}");
    }
    forecasts.len()
}

#[test]
fn every_forecast_after_any_two_commands_comes_true() {
    let (commands, mut forecasts) = (commands(), 0);
    for first in &commands {
        for second in &commands {
            for released in [token(1), token(NEXT)] {
                let log = [first.clone(), second.clone(), release(released)];
                let positions = (NEXT..).map(|index| LogId::new(1, index));
                forecasts += check(&Vec::from_iter(positions.zip(log)));
            }
        }
    }
    assert!(forecasts > 1_000, "{forecasts}");
}

#[test]
fn only_the_next_entries_of_the_same_term_have_a_forecast() {
    let forecasts = [(1, NEXT), (2, NEXT), (1, NEXT + 1)].map(|(term, index)| {
        let entries = [(LogId::new(term, index), release(token(1)))];
        start().forecast(&entries).is_some()
    });
    assert_eq!(forecasts, [true, false, false]);
}

#[test]
fn only_the_token_of_the_release_has_a_forecast() {
    let entries = [(LogId::new(1, NEXT), release(token(1)))];
    let forecasts = [NEXT - 1, NEXT, NEXT + 1]
        .map(|index| start().forecast_of_token(&entries, token(index)).is_some());
    assert_eq!(forecasts, [false, true, false]);
}
