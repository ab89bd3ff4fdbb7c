//! Compares the history with a plain list of all events.

use fencepost_core::{
    grant::{EndedHow, Ttl},
    resource::{Holder, ResourceName},
    token::{Token, TokenValue},
};
use fencepost_issuer::{Outcome, Release, ReleaseOutcome, Renew};
use futures_util::FutureExt;

use super::{idle_watches::IdleWatch, *};

const MIB: usize = 1 << 20;

fn token(index: u64) -> Token {
    Token::new(TokenValue::new(index).unwrap(), 0, index)
}

fn ended(index: u64) -> Event {
    Event::Ended {
        resource: ResourceName::new(format!("r-{index}")).unwrap(),
        holder: Holder::new("h").unwrap(),
        token: token(index),
        how: EndedHow::Released,
        renewals: 0,
        revocation: None,
    }
}

fn record(index: u64, command: Command, events: Vec<Event>) -> Arc<AppliedRecord> {
    Arc::new(AppliedRecord {
        at: LogId::new(1, index),
        hash: [0; 32],
        kind: AppliedRecordKind::Command {
            command,
            outcome: Outcome::Release(ReleaseOutcome::Unknown),
            events,
        },
    })
}

/// An entry that ended a grant.
fn change(index: u64) -> Arc<AppliedRecord> {
    let release = Release {
        token: token(index).value(),
        stamped_at_ms: index,
    };
    record(index, Command::Release(release), vec![ended(index)])
}

/// An entry that renewed `count` leases.
fn renewals(index: u64, count: u64) -> Arc<AppliedRecord> {
    let renewed = |n| Event::Renewed {
        resource: ResourceName::new(format!("r-{n}")).unwrap(),
        holder: Holder::new("h").unwrap(),
        token: token(n),
        ttl: Ttl::default(),
        renewals: 1,
    };
    let renew = Renew {
        renewals: Vec::new(),
        stamped_at_ms: index,
    };
    record(
        index,
        Command::Renew(renew),
        (1..=count).map(renewed).collect(),
    )
}

/// An entry that changed nothing.
fn no_change(index: u64) -> Arc<AppliedRecord> {
    Arc::new(AppliedRecord {
        at: LogId::new(1, index),
        hash: [0; 32],
        kind: AppliedRecordKind::Blank,
    })
}

fn indexes(read: &HistoryRead) -> Vec<u64> {
    read.entries.iter().map(|entry| entry.at.index).collect()
}

/// Reads everything after a cursor, in portions.
fn all(history: &History, mut after: u64, renewals: bool, portion: usize) -> Vec<u64> {
    let mut found = Vec::new();
    loop {
        let read = history.read(after, renewals, portion).unwrap();
        assert!(read.last_read >= after && read.entries.len() <= portion);
        found.extend(indexes(&read));
        if read.entries.len() < portion {
            assert_eq!(read.last_read, read.applied.max(after));
            return found;
        }
        after = read.last_read;
    }
}

#[test]
fn every_cursor_reads_what_follows_it_in_portions_of_any_size() {
    let history = History::new(MIB, 1);
    let records: Vec<_> = (1..=60)
        .map(|index| match index % 3 {
            0 => no_change(index),
            1 => change(index),
            _ => renewals(index, 2),
        })
        .collect();
    for batch in records.chunks(7) {
        history.on_applied(batch);
    }
    for after in 0..=60 {
        for portion in [1, 2, 5, 100] {
            let expected = |with: bool| -> Vec<u64> {
                let wanted = |index: &u64| index % 3 == 1 || (with && index % 3 == 2);
                (after + 1..=60).filter(wanted).collect()
            };
            assert_eq!(all(&history, after, false, portion), expected(false));
            assert_eq!(all(&history, after, true, portion), expected(true));
        }
    }
}

#[test]
fn a_cursor_ahead_of_what_is_applied_reads_nothing_and_stays() {
    let history = History::new(MIB, 1);
    history.on_applied(&[change(1)]);
    let read = history.read(9, true, 10).unwrap();
    assert_eq!(
        (indexes(&read), read.last_read, read.applied),
        (vec![], 9, 1)
    );
}

#[test]
fn old_events_are_dropped_and_their_cursors_are_lost() {
    let history = History::new(MIB, 1);
    let last = 50_000;
    for index in 1..=last {
        history.on_applied(&[change(index)]);
    }
    let stats = history.stats();
    assert!(
        stats.oldest > 0 && stats.bytes <= u64::try_from(MIB).unwrap(),
        "{stats:?}"
    );
    let oldest = stats.oldest;
    assert_eq!(
        all(&history, oldest, false, 64),
        (oldest + 1..=last).collect::<Vec<_>>()
    );
    let lost = history.read(oldest - 1, false, 1).unwrap_err();
    assert_eq!(lost, HistoryLost { oldest });
}

#[test]
fn the_default_size_holds_what_the_documents_say() {
    let history = History::new(8 * MIB, 1);
    for index in 1..=25_000 {
        history.on_applied(&[change(index)]);
    }
    assert_eq!(history.stats().oldest, 0, "25,000 ends of grants fit");
}

#[test]
fn renewals_do_not_displace_other_events() {
    let history = History::new(MIB, 1);
    history.on_applied(&[change(1)]);
    for index in 2..200 {
        history.on_applied(&[renewals(index, 400)]);
    }
    assert_eq!(all(&history, 0, false, 10), [1]);
    let lost = history.read(0, true, 10).unwrap_err();
    assert!(lost.oldest > 1);
    assert!(history.read(lost.oldest, true, 10).is_ok());
    assert!(history.stats().bytes <= u64::try_from(MIB).unwrap());
}

#[test]
fn the_newest_entry_is_kept_whatever_its_size() {
    let history = History::new(1, 1);
    history.on_applied(&[change(1), change(2)]);
    assert_eq!(all(&history, 1, false, 10), [2]);
    assert!(history.read(0, false, 10).is_err());
}

#[test]
fn a_snapshot_restarts_the_history() {
    let history = History::new(MIB, 1);
    history.on_applied(&[change(1), change(2)]);
    let issuer = fencepost_core::resource::IssuerName::new("issuer").unwrap();
    let cluster = fencepost_core::grant::ClusterId::new(1);
    let machine = fencepost_issuer::Machine::new(issuer, cluster);
    let replica = Replica::new(machine, crate::clock::now());
    history.on_snapshot(LogId::new(2, 9), &replica);
    assert_eq!(
        history.read(8, false, 10).unwrap_err(),
        HistoryLost { oldest: 9 }
    );
    assert_eq!(
        history.read(8, true, 10).unwrap_err(),
        HistoryLost { oldest: 9 }
    );
    assert_eq!(history.read(9, true, 10).unwrap().applied, 9);
    history.on_applied(&[change(10)]);
    assert_eq!(all(&history, 9, true, 10), [10]);
}

#[test]
fn events_have_the_time_of_their_proposal() {
    let history = History::new(MIB, 1);
    history.on_applied(&[change(7)]);
    assert_eq!(history.read(0, false, 1).unwrap().entries[0].at_ms, 7);
}

#[test]
fn watch_permits_are_limited_and_returned() {
    let history = History::new(MIB, 2);
    let (one, _other) = (
        history.watch_permit(WatchOrigin::default()).unwrap(),
        history.watch_permit(WatchOrigin::default()).unwrap(),
    );
    assert_eq!(
        history.watch_permit(WatchOrigin::default()).unwrap_err(),
        TooManyWatches { max: 2 }
    );
    drop(one);
    assert_eq!(history.stats().watchers, 1);
    assert!(history.watch_permit(WatchOrigin::default()).is_ok());
}

/// The first grant of `r-1` that a search from the newest entry finds, and the number of steps.
fn search(history: &History) -> (Option<PastGrant>, usize) {
    let (resource, mut index) = (ResourceName::new("r-1").unwrap(), u64::MAX);
    for steps in 1.. {
        match history.search_grant(&resource, index) {
            GrantSearch::ContinueAt(older) => index = older,
            GrantSearch::Found(grant) => return (Some(grant), steps),
            GrantSearch::Finished => return (None, steps),
        }
    }
    unreachable!()
}

#[test]
fn a_search_continues_in_steps_until_the_events_are_dropped() {
    let history = History::new(MIB, 1);
    history.on_applied(&(1..=2_500).map(change).collect::<Vec<_>>());
    let (grant, steps) = search(&history);
    assert_eq!((grant.unwrap().ended_at_ms, steps), (1, 3));
    assert_eq!(history.complete_since_ms(), None);

    history.on_applied(&(2_501..=20_000).map(change).collect::<Vec<_>>());
    assert_eq!(search(&history).0, None);
    // The time of each entry is its index.
    let dropped_ms = history.stats().oldest;
    let since_ms = history.complete_since_ms().unwrap();
    assert!(since_ms > dropped_ms && since_ms <= dropped_ms + 1_000);
    assert!(since_ms.is_multiple_of(1_000), "{since_ms}");
}

#[test]
fn after_a_snapshot_the_history_is_complete_since_the_next_command() {
    let history = History::new(MIB, 1);
    let machine = fencepost_issuer::Machine::new(
        fencepost_core::resource::IssuerName::new("test").unwrap(),
        fencepost_core::grant::ClusterId::new(1),
    );
    let installed_ms = clock::wall_ms();
    history.on_snapshot(LogId::new(1, 4_498), &Replica::new(machine, clock::now()));
    history.on_applied(&[no_change(4_499)]);
    assert!(history.complete_since_ms().unwrap() > installed_ms);

    let release = Command::Release(Release {
        token: token(1).value(),
        stamped_at_ms: 9_000,
    });
    history.on_applied(&[renewals(4_500, 1), record(4_501, release, vec![ended(1)])]);
    assert_eq!(history.complete_since_ms(), Some(5_000));
    let grant = search(&history).0.unwrap();
    assert_eq!(
        (grant.start, grant.ended_at_ms),
        (GrantStart::Before(5_000), 9_000)
    );
}

fn filter(name: &str, is_prefix: bool, renewals: bool) -> Filter {
    let name = match is_prefix {
        true => NameFilter::Prefix(name.to_owned()),
        false => NameFilter::Exact(ResourceName::new(name).unwrap()),
    };
    Filter {
        name,
        renewals,
        pending_revocations: false,
    }
}

fn is_woken(history: &History, watch: &IdleWatch) -> bool {
    history.wake_watches();
    watch.woken().now_or_never().is_some()
}

#[test]
fn an_entry_wakes_exactly_the_watches_that_it_concerns() {
    let names = [
        "q", "r", "r-", "r-1", "r-10", "r-11", "r-12", "r-2", "r-21", "s",
    ];
    let mut filters = vec![filter("", true, false), filter("", true, true)];
    for name in names {
        let kinds = [(false, false), (false, true), (true, false), (true, true)];
        filters.extend(kinds.map(|(is_prefix, renewals)| filter(name, is_prefix, renewals)));
    }
    let changes = [1, 2, 3, 12, 13, 121].map(change);
    for record in changes.into_iter().chain([renewals(1, 2), no_change(1)]) {
        let history = Arc::new(History::new(MIB, 1));
        let idle = |filter| history.idle_watch(filter, 0).unwrap();
        let watches: Vec<_> = filters.iter().map(idle).collect();
        history.on_applied(std::slice::from_ref(&record));
        let events = entry_events(&record)
            .map(|entry| entry.events)
            .unwrap_or_default();
        for (filter, watch) in filters.iter().zip(&watches) {
            let matches = events.iter().any(|event| filter.matches(event));
            assert_eq!(is_woken(&history, watch), matches, "{filter:?}, {events:?}");
            assert_eq!(watch.skip_to(), record.at.index - u64::from(matches));
        }
    }
}

#[test]
fn an_idle_watch_continues_before_its_first_event_even_if_its_cursor_is_lost() {
    let history = Arc::new(History::new(MIB, 1));
    let filter = filter("r-20000", true, false);
    let watch = history.idle_watch(&filter, 0).unwrap();
    history.on_applied(&(1..20_000).map(change).collect::<Vec<_>>());
    assert!(history.read(0, false, 1).is_err());
    assert!(!is_woken(&history, &watch));
    history.on_applied(&[change(20_000), change(200_000)]);
    assert!(is_woken(&history, &watch));
    assert_eq!(all(&history, watch.skip_to(), false, 9), [20_000, 200_000]);
}

#[test]
fn a_watch_with_unread_entries_cannot_become_idle() {
    let history = Arc::new(History::new(MIB, 1));
    history.on_applied(&[change(1)]);
    assert!(history.idle_watch(&filter("", true, false), 0).is_none());
}

#[test]
fn an_idle_watch_does_not_skip_a_snapshot() {
    let history = Arc::new(History::new(MIB, 1));
    let watch = history.idle_watch(&filter("q", false, false), 0).unwrap();
    history.on_applied(&[change(1)]);
    let machine = fencepost_issuer::Machine::new(
        fencepost_core::resource::IssuerName::new("test").unwrap(),
        fencepost_core::grant::ClusterId::new(1),
    );
    history.on_snapshot(LogId::new(2, 9), &Replica::new(machine, clock::now()));
    assert!(is_woken(&history, &watch));
    assert_eq!(watch.skip_to(), 1);
}

#[test]
fn a_watch_that_leaves_disturbs_no_other_and_leaves_nothing_behind() {
    let history = Arc::new(History::new(MIB, 1));
    let idle = |cursor| {
        history
            .idle_watch(&filter("r", true, false), cursor)
            .unwrap()
    };
    let woken = idle(0);
    history.on_applied(&[change(1)]);
    let (leaving, staying) = (idle(1), idle(1));
    drop((woken, leaving));
    history.on_applied(&[change(2)]);
    assert!(is_woken(&history, &staying));
    drop(idle(2));
    assert!(history.state().idle.is_empty());
}
