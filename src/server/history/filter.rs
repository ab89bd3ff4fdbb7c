//! Which events a watch wants.

use fencepost_core::resource::ResourceName;
use fencepost_issuer::Event;

#[derive(Debug)]
pub(crate) struct Filter {
    pub(crate) name: NameFilter,
    pub(crate) renewals: bool,
    /// A watch gets these events only if it asks for them.
    pub(crate) pending_revocations: bool,
}

#[derive(Debug)]
pub(crate) enum NameFilter {
    Exact(ResourceName),
    Prefix(String),
}

impl Filter {
    pub(crate) fn matches(&self, event: &Event) -> bool {
        let Some(resource) = event.resource() else {
            return false;
        };
        let name_matches = match &self.name {
            NameFilter::Exact(name) => name == resource,
            NameFilter::Prefix(prefix) => resource.as_str().starts_with(prefix.as_str()),
        };
        name_matches
            && match event {
                Event::Renewed { .. } => self.renewals,
                Event::RevocationPending { .. } => self.pending_revocations,
                _ => true,
            }
    }
}
