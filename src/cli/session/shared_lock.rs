//! Recognizes a shared lock by its resources, and warns if a command uses its name for an ordinary lock.

use fencepost::{Client, Error, LiveGrant, SharedLockNames};
use fencepost_core::resource::ResourceName;
use futures_util::future::try_join;

use super::caller::Caller;
use super::outer_hold;
use super::permissions::{self, may_read};
use crate::text::shell::quote;

/// Each plain `hold` reads this many grants below its name, where thousands of ordinary locks may be.
const SAMPLE_SIZE: u32 = 10;

/// A page for all slots. A node weighs a list by the size that it asks for.
pub(crate) const SLOTS_PAGE_SIZE: u32 = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    Shared,
    Exclusive,
}

impl Side {
    /// The word in options, tables and JSON.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Shared => "shared",
            Self::Exclusive => "exclusive",
        }
    }
}

/// Returns the shared lock and the side that `resource` belongs to, judging by its name.
pub(crate) fn lock_of(resource: &ResourceName) -> Option<(ResourceName, Side)> {
    if let Some(name) = resource.as_str().strip_suffix("/exclusive") {
        return Some((name.parse().ok()?, Side::Exclusive));
    }
    let (name, _) = resource.as_str().rsplit_once("/shared/")?;
    let name: ResourceName = name.parse().ok()?;
    SharedLockNames::new(&name).ok()?.slot_of(resource)?;
    Some((name, Side::Shared))
}

fn belongs_to(resource: &ResourceName, name: &ResourceName) -> bool {
    lock_of(resource).is_some_and(|(lock, _)| lock == *name)
}

/// Returns whether this process runs below a `hold` of either side of the shared lock `name`.
pub(crate) fn is_inside(name: &ResourceName) -> bool {
    outer_hold::known_leases().any(|lease| belongs_to(&lease.resource, name))
}

/// Returns a warning if a command takes a resource of a shared lock as an ordinary lock. The error of a required fence
/// names such a resource.
pub(crate) fn warn_of_part(resource: &ResourceName) -> Option<String> {
    let (name, side) = lock_of(resource)?;
    SharedLockNames::new(&name).ok()?;
    let (resource, name) = (quote(resource.as_str()), quote(name.as_str()));
    Some(format!(
        "{resource} has the name of a part of the shared lock {name}, but this command does not wait for its other \
         side\n  To take the shared lock, use `fencepost hold {name} --{}`.",
        side.as_str()
    ))
}

/// The grants of a shared lock, for messages. Their holders work, or wait for the other side.
#[derive(Default)]
pub(crate) struct SharedGrants {
    pub(crate) exclusive: Option<LiveGrant>,
    /// Sorted by token.
    pub(crate) shared: Vec<LiveGrant>,
}

impl SharedGrants {
    /// Takes one round trip. Its page has all slots, unless other locks have their prefix.
    pub(crate) async fn read(client: &Client, name: &ResourceName) -> Result<Self, Error> {
        let names = SharedLockNames::new(name)?;
        let (resource, prefix) = (names.exclusive(), names.slots_prefix());
        let (mut first, slots) = try_join(
            client.list(resource.as_str(), 1, None),
            client.list(&prefix, SLOTS_PAGE_SIZE, None),
        )
        .await?;
        let exclusive = first.grants.pop().filter(|it| it.resource == resource);
        let mut shared = slots.grants;
        shared.retain(|grant| names.slot_of(&grant.resource).is_some());
        shared.sort_by_key(|grant| grant.token);
        Ok(Self { exclusive, shared })
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &LiveGrant> {
        self.exclusive.iter().chain(&self.shared)
    }
}

/// Returns whether the shared lock `name` has a grant. This takes one call, unless ordinary locks fill the sample.
async fn is_in_use(client: &Client, name: &ResourceName) -> Result<bool, Error> {
    let Ok(names) = SharedLockNames::new(name) else {
        return Ok(false);
    };
    let page = client.list(&names.prefix(), SAMPLE_SIZE, None).await?;
    let is_found = page.grants.iter().any(|it| belongs_to(&it.resource, name));
    if is_found || page.next.is_none() {
        return Ok(is_found);
    }
    let grants = SharedGrants::read(client, name).await?;
    Ok(grants.exclusive.is_some() || !grants.shared.is_empty())
}

/// Passes a warning to `print` for each of `resources` that is also the name of a shared lock in use.
///
/// This runs in the background, and the command does not wait for it. The runtime has one thread, so the command's next
/// call still comes first, and sees why no node can be reached.
pub(crate) fn warn_if_in_use(caller: &Caller, resources: &[ResourceName], print: fn(String)) {
    let (client, has_tls) = (caller.client.clone(), caller.has_tls);
    let mut resources = resources.to_vec();
    resources.sort();
    resources.dedup();
    tokio::spawn(async move {
        let Ok(identity) = permissions::identity(&client, has_tls).await else {
            return;
        };
        for name in resources {
            if !may_read(identity.as_ref(), &format!("{name}/")) {
                continue;
            }
            // After a failure, further reads would compete with the command's own calls for a struggling cluster.
            let Ok(is_used) = is_in_use(&client, &name).await else {
                return;
            };
            // A job that moves to a shared lock holds both on purpose.
            if is_used && !is_inside(&name) {
                let name = quote(name.as_str());
                print(format!(
                    "{name} is in use as a shared lock, but this command refers to the ordinary lock of that name\n  \
                     These locks do not exclude each other. To wait for all holders of the shared lock, use \
                     `fencepost hold {name} --exclusive` with --wait."
                ));
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_257_resources_belong_to_a_shared_lock() {
        for (resource, expected) in [
            ("a/exclusive", Some(("a", Side::Exclusive))),
            ("a/shared/1/shared/255", Some(("a/shared/1", Side::Shared))),
            ("a/shared/256", None),
            ("a/shared/01", None),
            ("/exclusive", None),
            ("a", None),
        ] {
            let lock = lock_of(&resource.parse().unwrap());
            let found = lock.as_ref().map(|(name, side)| (name.as_str(), *side));
            assert_eq!(found, expected, "{resource}");
        }
    }
}
