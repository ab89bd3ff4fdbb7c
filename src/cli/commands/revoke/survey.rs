//! A summary of the selected grants, whose size does not depend on their number.

use std::cell::Cell;
use std::collections::BTreeMap;

use fencepost::{Client, Error, LiveGrant};
use fencepost_core::resource::ResourceName;

use super::scan::Scan;
use super::selection::{Selection, caller_of};

/// How many grants a summary shows.
const SAMPLE_MAX: usize = 10;

/// How many callers a summary tells apart. Without an access file, each holder may begin with another name.
const CALLERS_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct Survey {
    /// The selected grants up to the bound.
    pub(super) listed: u64,
    /// The first of them, by name.
    pub(super) sample: Vec<LiveGrant>,
    /// The name of the last one.
    pub(super) last: Option<ResourceName>,
    /// The selected grants above the bound.
    pub(super) newer: u64,
    /// The grants with the prefix up to the bound, for each caller, also for those that are not selected.
    pub(super) callers: BTreeMap<String, u64>,
    /// Whether the pass has reached the end of the list.
    pub(super) is_complete: bool,
}

impl Survey {
    /// Reads all pages of `scan`, and adds the number of their grants to `read`.
    pub(super) async fn take(
        client: &Client,
        selection: &Selection,
        mut scan: Scan<'_>,
        read: &Cell<usize>,
    ) -> Result<Self, Error> {
        let mut survey = Self::default();
        while let Some(page) = scan.next(client).await? {
            read.set(read.get() + page.older.len() + page.newer.len());
            for grant in page.newer {
                survey.newer += u64::from(selection.has_grant(&grant));
            }
            for grant in page.older {
                survey.count_caller(&grant);
                if selection.has_grant(&grant) {
                    survey.add(grant);
                }
            }
        }
        survey.is_complete = !scan.is_cut_short();
        Ok(survey)
    }

    fn add(&mut self, grant: LiveGrant) {
        self.listed += 1;
        self.last = Some(grant.resource.clone());
        if self.sample.len() < SAMPLE_MAX {
            self.sample.push(grant);
        }
    }

    fn count_caller(&mut self, grant: &LiveGrant) {
        let Some(caller) = caller_of(&grant.holder) else {
            return;
        };
        if let Some(count) = self.callers.get_mut(caller) {
            *count += 1;
        } else if self.callers.len() < CALLERS_MAX {
            self.callers.insert(caller.to_owned(), 1);
        }
    }
}
