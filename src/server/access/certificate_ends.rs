//! Notes when the certificates of callers expire, for a warning and a metric.
//!
//! A node sees such a certificate only while it is used, and the instances of one caller may have different ones. So it keeps
//! the earliest end among those of the last day. That is long enough for a daily job, and a replaced certificate is forgotten.

use std::{
    collections::HashMap,
    net::IpAddr,
    ops::RangeInclusive,
    sync::{Mutex, MutexGuard, PoisonError},
};

use fencepost_tls::chain::EXPIRY_WARNING_S;

const DAY_S: u64 = 24 * 60 * 60;

/// A program renews a certificate that is valid for no longer than this. It is always about to expire.
const SHORT_LIVED_S: u64 = DAY_S + 60 * 60;

/// By the name of the caller. All times are in seconds since 1970.
#[derive(Debug, Default)]
pub(super) struct CertificateEnds(Mutex<HashMap<String, Sighting>>);

#[derive(Debug, Clone, Copy)]
struct Sighting {
    end: u64,
    used_at: u64,
    warned_at: Option<u64>,
}

fn is_recent(time: u64, now: u64) -> bool {
    now < time.saturating_add(DAY_S)
}

impl CertificateEnds {
    /// Records a call, and warns once a day if its certificate expires soon.
    pub(super) fn record(
        &self,
        caller: &str,
        client: Option<IpAddr>,
        validity: &RangeInclusive<u64>,
        now: u64,
    ) {
        if self.update(caller, validity, now) {
            tracing::warn!(
                caller,
                client = client.map(tracing::field::display),
                days = validity.end().saturating_sub(now) / DAY_S,
                "the TLS certificate of a caller expires soon: replace it, or the caller loses its locks"
            );
        }
    }

    /// Returns whether a warning is due.
    fn update(&self, caller: &str, validity: &RangeInclusive<u64>, now: u64) -> bool {
        let end = *validity.end();
        if end.saturating_sub(*validity.start()) <= SHORT_LIVED_S {
            return false;
        }
        let new = Sighting {
            end,
            used_at: now,
            warned_at: None,
        };
        let mut all = self.lock();
        let Some(kept) = all.get_mut(caller) else {
            // Callers may have left the access file.
            all.retain(|_, kept| is_recent(kept.used_at, now));
            return all.entry(caller.to_owned()).or_insert(new).use_at(now);
        };
        if end < kept.end || (end > kept.end && !is_recent(kept.used_at, now)) {
            *kept = new;
        }
        end == kept.end && kept.use_at(now)
    }

    /// The earliest end among the certificates that the caller has used within the last day.
    pub(super) fn earliest(&self, caller: &str, now: u64) -> Option<u64> {
        let kept = *self.lock().get(caller)?;
        is_recent(kept.used_at, now).then_some(kept.end)
    }

    /// Whether a certificate that was used within the last day expires soon.
    pub(super) fn any_is_near(&self, now: u64) -> bool {
        let is_near = |kept: &Sighting| kept.end <= now.saturating_add(EXPIRY_WARNING_S);
        (self.lock().values()).any(|kept| is_recent(kept.used_at, now) && is_near(kept))
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Sighting>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Sighting {
    /// Returns whether a warning is due.
    fn use_at(&mut self, now: u64) -> bool {
        self.used_at = now;
        let is_due = self.end <= now.saturating_add(EXPIRY_WARNING_S)
            && !self.warned_at.is_some_and(|at| is_recent(at, now));
        if is_due {
            self.warned_at = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: RangeInclusive<u64> = 0..=100 * DAY_S;
    const RENEWED: RangeInclusive<u64> = 0..=400 * DAY_S;

    #[test]
    fn the_last_thirty_days_have_one_warning_each() {
        let ends = CertificateEnds::default();
        let hours = (0..100 * 24).map(|hour| hour * 3600);
        let warnings = Vec::from_iter(hours.filter(|now| ends.update("a", &OLD, *now)));
        assert_eq!(warnings, Vec::from_iter((70..100).map(|day| day * DAY_S)));
    }

    #[test]
    fn a_renewed_instance_hides_a_forgotten_one_only_after_its_last_day() {
        let ends = CertificateEnds::default();
        let now = 90 * DAY_S;
        assert!(!ends.update("a", &RENEWED, now));
        assert!(ends.update("a", &OLD, now));
        assert!(!ends.update("a", &RENEWED, now + DAY_S - 1));
        assert_eq!(ends.earliest("a", now + DAY_S - 1), Some(*OLD.end()));
        assert_eq!(ends.earliest("a", now + DAY_S), None);
        assert!(!ends.update("a", &RENEWED, now + DAY_S));
        assert_eq!(ends.earliest("a", now + DAY_S), Some(*RENEWED.end()));
    }

    #[test]
    fn a_certificate_for_one_day_does_not_count() {
        let ends = CertificateEnds::default();
        assert!(!ends.update("a", &(0..=DAY_S + 300), 300));
        assert_eq!(ends.earliest("a", 300), None);
    }
}
