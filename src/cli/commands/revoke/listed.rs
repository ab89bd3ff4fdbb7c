//! A later pass over the list, which finds those grants of the first pass that are still live.

use fencepost::{Client, Error, LiveGrant};
use fencepost_core::limits::LIVE_GRANTS_MAX;

use super::scan::Scan;
use super::selection::Selection;
use super::survey::Survey;

pub(super) struct ListedGrants<'a> {
    selection: &'a Selection,
    survey: &'a Survey,
    scan: Scan<'a>,
    is_past_last: bool,
}

impl<'a> ListedGrants<'a> {
    /// Starts a pass over the grants that `survey` has counted up to `bound`.
    pub(super) fn new(selection: &'a Selection, survey: &'a Survey, bound: u64) -> Self {
        Self {
            selection,
            survey,
            scan: Scan::new(selection.prefix(), bound, LIVE_GRANTS_MAX),
            is_past_last: false,
        }
    }

    /// Returns those of the next page, or `None` at the end of the pass.
    pub(super) async fn next(&mut self, client: &Client) -> Result<Option<Vec<LiveGrant>>, Error> {
        if self.is_past_last {
            return Ok(None);
        }
        let Some(mut page) = self.scan.next(client).await? else {
            return Ok(None);
        };
        // The first pass may have given up, and has then not counted the names after this one.
        let is_counted = |grant: &LiveGrant| Some(&grant.resource) <= self.survey.last.as_ref();
        let ends = [page.older.last(), page.newer.last()];
        self.is_past_last = !ends.into_iter().flatten().all(is_counted);
        page.older
            .retain(|grant| is_counted(grant) && self.selection.has_grant(grant));
        Ok(Some(page.older))
    }

    /// Whether the pass has given up before the last counted name.
    pub(super) fn is_cut_short(&self) -> bool {
        !self.is_past_last && self.scan.is_cut_short()
    }
}
