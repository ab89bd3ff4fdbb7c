//! Reads: the holder and the queue of a resource, and lists of grants.

use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::token::TokenValue;
use fencepost_proto::v1;

use super::{Client, convert};
use crate::base::cursor::Cursor;
use crate::base::error::Error;
use crate::base::outcome::{Inspection, LiveGrant};
use crate::transport::method::{Inspect, List};

/// A node weighs a list by the size that it asks for, and most lists are short.
const FIRST_PAGE_SIZE: u32 = 100;
const FURTHER_PAGE_SIZE: u32 = 1_000;

/// One page of a list of grants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// The grants, in byte order of their resource names.
    pub grants: Vec<LiveGrant>,
    /// The token of the next page; `None` on the last one.
    pub next: Option<String>,
}

impl Client {
    /// Returns the current holder of `resource` and the length of its queue. The read is linearizable: it
    /// reflects every grant that was acknowledged before the call.
    ///
    /// # Errors
    ///
    /// A failed call had no effect.
    pub async fn inspect(&self, resource: &ResourceName) -> Result<Inspection, Error> {
        self.inspect_for(resource, String::new()).await
    }

    /// As [`inspect`](Self::inspect), with the position of `holder` in the queue.
    ///
    /// # Errors
    ///
    /// A failed call had no effect.
    pub async fn position(
        &self,
        resource: &ResourceName,
        holder: &Holder,
    ) -> Result<Inspection, Error> {
        self.inspect_for(resource, holder.to_string()).await
    }

    async fn inspect_for(
        &self,
        resource: &ResourceName,
        holder: String,
    ) -> Result<Inspection, Error> {
        let request = v1::InspectRequest {
            holder,
            resource: resource.to_string(),
            after_token: 0,
        };
        self.call::<Inspect, _>(request, convert::inspection).await
    }

    /// Returns the grant of `resource`, and the position from which a watch reports all later changes. With
    /// `after_token`, the read is only as new as the grant with that token, which saves a round trip.
    pub(crate) async fn grant_with_cursor(
        &self,
        resource: &ResourceName,
        after_token: Option<TokenValue>,
    ) -> Result<(Option<LiveGrant>, Cursor), Error> {
        let request = v1::InspectRequest {
            holder: String::new(),
            resource: resource.to_string(),
            after_token: after_token.map_or(0, TokenValue::get),
        };
        let decode = |response: v1::InspectResponse| {
            let grant = response.grant.map(convert::grant).transpose()?;
            Ok((grant, convert::cursor(response.header)?))
        };
        self.call::<Inspect, _>(request, decode).await
    }

    /// Lists the live grants whose resource begins with `prefix`, in pages of at most `page_size` (1 to 1,000).
    /// Pass [`Page::next`] as `page_token` to get the next page. Each page is linearizable, but two pages may
    /// show different states.
    ///
    /// # Errors
    ///
    /// A failed call had no effect.
    pub async fn list(
        &self,
        prefix: &str,
        page_size: u32,
        page_token: Option<&str>,
    ) -> Result<Page, Error> {
        let listed = self.list_with_cursor(prefix, page_size, page_token, None);
        listed.await.map(|(page, _)| page)
    }

    /// As [`list`](Self::list), with a small first page and large further ones.
    ///
    /// # Errors
    ///
    /// A failed call had no effect.
    pub async fn list_page(&self, prefix: &str, page_token: Option<&str>) -> Result<Page, Error> {
        let size = page_token.map_or(FIRST_PAGE_SIZE, |_| FURTHER_PAGE_SIZE);
        self.list(prefix, size, page_token).await
    }

    /// Also returns a position, and takes `after_token`, like [`grant_with_cursor`](Self::grant_with_cursor).
    pub(crate) async fn list_with_cursor(
        &self,
        prefix: &str,
        page_size: u32,
        page_token: Option<&str>,
        after_token: Option<TokenValue>,
    ) -> Result<(Page, Cursor), Error> {
        let request = v1::ListRequest {
            prefix: prefix.to_owned(),
            page_size,
            page_token: page_token.unwrap_or_default().to_owned(),
            after_token: after_token.map_or(0, TokenValue::get),
        };
        let decode = |response: v1::ListResponse| {
            let grants = response.grants.into_iter().map(convert::grant);
            let page = Page {
                grants: grants.collect::<Result<_, _>>()?,
                next: convert::next_page(response.next_page_token),
            };
            Ok((page, convert::cursor(response.header)?))
        };
        self.call::<List, _>(request, decode).await
    }
}
