//! WATCH: a watcher receives all events of the log in order, without gaps and duplicates, also when it continues at
//! another node. Otherwise the watch ends with an error.
//!
//! Each message covers the entries after the previous cursor, up to its own cursor. It must contain exactly the
//! watched events among them. The same applies to progress messages, which contain no events.

use std::{collections::BTreeMap, ops::Bound};

use super::{CheckResult, RunHistory};
use crate::history::watches::{ObservedEvent, WatchMessage, WatchRecord};

/// Events by index.
type EventsByIndex = BTreeMap<u64, Vec<ObservedEvent>>;

pub(super) fn check(history: &RunHistory) -> CheckResult {
    let log = &history.applied;
    let mut events = EventsByIndex::new();
    for (index, event) in &log.events {
        events
            .entry(*index)
            .or_default()
            .extend(ObservedEvent::from_audit(event));
    }
    let (mut checked, mut violations) = (0, Vec::new());
    for watch in &history.watches {
        // Events in entries that no audit log contains cannot be checked.
        let until = watch.last_cursor();
        if let Some(missing) = log
            .missing_indexes
            .iter()
            .find(|at| (watch.start_index..=until).contains(*at))
        {
            return CheckResult::Unknown(format!(
                "entry {missing} was watched, but is in no audit log"
            ));
        }
        checked += watch
            .messages
            .iter()
            .map(|message| message.events.len())
            .sum::<usize>();
        violations.extend(check_watch(watch, &events));
    }
    CheckResult::new(checked, violations)
}

fn check_watch(watch: &WatchRecord, events: &EventsByIndex) -> Option<String> {
    let mut last_cursor = watch.start_index;
    for message in &watch.messages {
        if let Err(error) = check_message(watch, message, last_cursor, events) {
            return Some(format!(
                "watcher {} of {:?}, stream {} at node {}, after {last_cursor}: {error}",
                watch.watcher, watch.prefix, message.stream, message.node,
            ));
        }
        last_cursor = message.cursor;
    }
    None
}

fn check_message(
    watch: &WatchRecord,
    message: &WatchMessage,
    last_cursor: u64,
    events: &EventsByIndex,
) -> Result<(), String> {
    if message.cursor < last_cursor {
        return Err(format!("the cursor went back to {}", message.cursor));
    }
    if message.cursor == last_cursor && !message.events.is_empty() {
        return Err(format!("entry {last_cursor} was sent twice"));
    }
    let is_watched = |event: &&ObservedEvent| {
        event.resource.starts_with(&watch.prefix)
            && (watch.includes_renewals || event.kind != "renewed")
            && (watch.includes_pending_revocations || event.kind != "revocation_pending")
    };
    let mut expected = events.range((
        Bound::Excluded(last_cursor),
        Bound::Included(message.cursor),
    ));
    let missed = expected.find(|(index, all)| {
        (**index < message.cursor || message.events.is_empty())
            && all.iter().any(|event| is_watched(&event))
    });
    if let Some((index, all)) = missed {
        let lost = all.iter().find(is_watched).map(ToString::to_string);
        return Err(format!(
            "the message up to {} omitted entry {index}: {lost:?}",
            message.cursor
        ));
    }
    if message.events.is_empty() {
        return Ok(());
    }
    let all = events.get(&message.cursor).into_iter().flatten();
    let expected: Vec<&ObservedEvent> = all.filter(is_watched).collect();
    if expected.iter().copied().eq(&message.events) {
        return Ok(());
    }
    Err(format!(
        "entry {}: received {:?}, expected {expected:?}",
        message.cursor, message.events
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::builder::HistoryBuilder;

    /// Entries 1, 3 and 4 are about resources with the prefix `r/`, entry 2 is not.
    fn history() -> HistoryBuilder {
        HistoryBuilder::default()
            .logged_grant("r/1", "a", 0, 1)
            .logged_grant("s", "b", 0, 2)
            .logged_release("r/1", 1)
            .logged_queued("r/2", "c", 0, 1)
    }

    fn event(kind: &str, resource: &str, holder: &str, token: u64) -> ObservedEvent {
        let is = |one: &str| kind == one;
        ObservedEvent {
            kind: kind.into(),
            resource: resource.into(),
            holder: holder.into(),
            token,
            position: u32::from(is("queued")),
            lease_ms: if is("granted") { 1_000 } else { 0 },
            after_wait: false,
        }
    }

    fn granted() -> ObservedEvent {
        event("granted", "r/1", "a", 1)
    }

    fn released() -> ObservedEvent {
        event("released", "r/1", "", 1)
    }

    fn result(start_index: u64, messages: Vec<(u64, Vec<ObservedEvent>)>) -> CheckResult {
        let messages = messages.into_iter().map(|(cursor, events)| WatchMessage {
            cursor,
            events,
            ..WatchMessage::default()
        });
        let watch = WatchRecord {
            prefix: "r/".into(),
            start_index,
            messages: messages.collect(),
            ..WatchRecord::default()
        };
        let mut history = history().build();
        history.watches.push(watch);
        check(&history)
    }

    fn is_invalid(start_index: u64, messages: Vec<(u64, Vec<ObservedEvent>)>) -> bool {
        matches!(result(start_index, messages), CheckResult::Invalid(_))
    }

    #[test]
    fn rejects_a_gap_before_an_event_or_a_progress_message() {
        assert!(is_invalid(0, vec![(3, vec![released()])]));
        assert!(is_invalid(0, vec![(1, vec![granted()]), (4, vec![])]));
        assert!(is_invalid(1, vec![(3, vec![])]));
    }

    #[test]
    fn rejects_duplicate_and_unordered_events() {
        let twice = vec![(1, vec![granted()]), (1, vec![granted()])];
        assert!(is_invalid(0, twice));
        let back = vec![
            (1, vec![granted()]),
            (3, vec![released()]),
            (1, vec![granted()]),
        ];
        assert!(is_invalid(0, back));
    }

    #[test]
    fn rejects_events_that_did_not_happen_or_are_not_watched() {
        assert!(is_invalid(
            0,
            vec![(1, vec![event("granted", "r/1", "x", 1)])]
        ));
        assert!(is_invalid(
            1,
            vec![(2, vec![event("granted", "s", "b", 2)])]
        ));
        assert!(is_invalid(0, vec![(1, vec![])]));
    }

    #[test]
    fn is_unknown_if_watched_entries_are_missing() {
        let missing = r#"{"kind":"entry","term":1,"index":3,"hash":"h"}"#;
        let mut history = HistoryBuilder::default().build_with_audits([missing, missing, missing]);
        history.watches.push(WatchRecord::default());
        assert_eq!(check(&history), CheckResult::Valid(0));
        history.watches[0].messages.push(WatchMessage {
            cursor: 3,
            ..WatchMessage::default()
        });
        assert!(matches!(check(&history), CheckResult::Unknown(_)));
    }

    #[test]
    fn accepts_ordered_events_and_progress_messages() {
        let messages = vec![
            (1, vec![granted()]),
            (2, vec![]),
            (2, vec![]),
            (3, vec![released()]),
            (4, vec![event("queued", "r/2", "c", 0)]),
            (9, vec![]),
        ];
        assert_eq!(result(0, messages), CheckResult::Valid(3));
        assert_eq!(result(3, vec![(3, vec![])]), CheckResult::Valid(0));
    }
}
