//! SOMETIMES: the events that a run should cause occurred often enough. Otherwise the run proves nothing, and the
//! result is *unknown*.

use super::{CheckResult, RunHistory};

pub(super) fn check(history: &RunHistory) -> CheckResult {
    let required = &history.info.required_events;
    if required.is_empty() {
        return CheckResult::Unknown("no events are required".into());
    }
    let missing = required
        .iter()
        .filter(|event| event.count < event.min_count);
    let missing: Vec<String> = missing
        .map(|event| {
            format!(
                "{}: {} times instead of {}",
                event.description, event.count, event.min_count
            )
        })
        .collect();
    if missing.is_empty() {
        CheckResult::Valid(required.len())
    } else {
        CheckResult::Unknown(missing.join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::{RequiredEvent, builder::HistoryBuilder};

    fn result(counts: &[(u64, u64)]) -> CheckResult {
        let mut history = HistoryBuilder::default();
        let required_event = |(count, min_count): &(u64, u64)| RequiredEvent {
            description: "leader changes",
            count: *count,
            min_count: *min_count,
        };
        history.info.required_events = counts.iter().map(required_event).collect();
        check(&history.build())
    }

    #[test]
    fn is_unknown_if_an_event_is_too_rare() {
        assert!(
            matches!(result(&[(5, 5), (9, 10)]), CheckResult::Unknown(why) if why.contains("9 times"))
        );
    }

    #[test]
    fn is_unknown_without_required_events() {
        assert!(matches!(result(&[]), CheckResult::Unknown(_)));
    }

    #[test]
    fn accepts_enough_events() {
        assert_eq!(result(&[(10, 10), (11, 10)]), CheckResult::Valid(2));
    }
}
