//! The rights that each request needs, and their check. `server/access` knows the callers and what they may do.

use std::{fmt::Debug, sync::Arc};

use fencepost_core::{limits::HOLDER_CHARS_MAX, resource::ResourceName};
use fencepost_issuer::Replica;
use fencepost_proto::{
    failure::{Effect, Failure, Reason},
    v1::{self, watch_request::What},
};

use crate::{
    access::{AccessControl, CallOrigin, Caller, Permission, Right, Scope},
    clock,
};

use super::Admission;

/// A request whose caller needs permissions.
pub(in crate::api) trait ControlledRequest {
    /// The permissions that the request needs. Without any, all callers in the access file may send it.
    fn permissions(&self) -> Vec<Permission<'_>>;

    /// The holder names in the request.
    fn holders(&mut self) -> Vec<HolderName<'_>> {
        Vec::new()
    }

    /// What the request changes, if only an operator may send it.
    fn change(&self) -> Option<Change<'_>> {
        None
    }
}

/// A change by an operator, for the node's log.
pub(in crate::api) enum Change<'a> {
    Revocation {
        resource: &'a str,
        token: u64,
        reason: &'a str,
    },
    OfCluster(&'a dyn Debug),
}

impl Change<'_> {
    /// The log limits the lines of each place in the code. So a mass revocation neither floods it nor hides other changes.
    /// `caller` is empty without access control.
    pub(in crate::api) fn log(&self, method: &str, caller: &str, origin: &CallOrigin) {
        let caller = Some(caller).filter(|name| !name.is_empty());
        let client = origin.client.map(tracing::field::display);
        match *self {
            Self::Revocation {
                resource,
                token,
                reason,
            } => {
                tracing::info!(
                    method,
                    caller,
                    client,
                    resource,
                    token,
                    reason,
                    "an operator asks for a revocation"
                );
            }
            Self::OfCluster(request) => {
                tracing::info!(
                    method,
                    caller,
                    client,
                    ?request,
                    "an operator asks for a change of the cluster"
                );
            }
        }
    }
}

pub(in crate::api) struct HolderName<'a> {
    name: &'a mut String,
    /// The resource of an existing grant, which may be older than access control.
    granted: Option<&'a str>,
}

fn on(right: Right, resource: &str) -> Permission<'_> {
    Permission {
        right,
        scope: Scope::Resource(resource),
    }
}

fn read_prefix(prefix: &str) -> Vec<Permission<'_>> {
    vec![Permission {
        right: Right::Read,
        scope: Scope::Prefix(prefix),
    }]
}

fn operate() -> Vec<Permission<'static>> {
    vec![Permission {
        right: Right::Operate,
        scope: Scope::Cluster,
    }]
}

impl ControlledRequest for v1::AcquireRequest {
    fn permissions(&self) -> Vec<Permission<'_>> {
        vec![on(Right::Hold, &self.resource)]
    }

    fn holders(&mut self) -> Vec<HolderName<'_>> {
        new_holder(&mut self.holder)
    }
}

impl ControlledRequest for v1::WithdrawRequest {
    fn permissions(&self) -> Vec<Permission<'_>> {
        vec![on(Right::Hold, &self.resource)]
    }

    fn holders(&mut self) -> Vec<HolderName<'_>> {
        new_holder(&mut self.holder)
    }
}

impl ControlledRequest for v1::RenewRequest {
    fn permissions(&self) -> Vec<Permission<'_>> {
        let items = self.items.iter();
        items.map(|item| on(Right::Hold, &item.resource)).collect()
    }

    fn holders(&mut self) -> Vec<HolderName<'_>> {
        let items = self.items.iter_mut();
        let holders = items.map(|item| HolderName {
            name: &mut item.holder,
            granted: Some(&item.resource),
        });
        holders.collect()
    }
}

impl ControlledRequest for v1::ReleaseRequest {
    fn permissions(&self) -> Vec<Permission<'_>> {
        vec![on(Right::Hold, &self.resource)]
    }

    fn holders(&mut self) -> Vec<HolderName<'_>> {
        vec![HolderName {
            name: &mut self.holder,
            granted: Some(&self.resource),
        }]
    }
}

impl ControlledRequest for v1::ResumeRequest {
    fn permissions(&self) -> Vec<Permission<'_>> {
        vec![on(Right::Hold, &self.resource)]
    }

    fn holders(&mut self) -> Vec<HolderName<'_>> {
        vec![HolderName {
            name: &mut self.holder,
            granted: Some(&self.resource),
        }]
    }
}

fn new_holder(name: &mut String) -> Vec<HolderName<'_>> {
    let granted = None;
    vec![HolderName { name, granted }]
}

impl ControlledRequest for v1::InspectRequest {
    fn permissions(&self) -> Vec<Permission<'_>> {
        vec![on(Right::Read, &self.resource)]
    }

    fn holders(&mut self) -> Vec<HolderName<'_>> {
        new_holder(&mut self.holder)
    }
}

impl ControlledRequest for v1::WatchRequest {
    fn permissions(&self) -> Vec<Permission<'_>> {
        let scope = match &self.what {
            Some(What::Resource(name)) => Scope::Resource(name),
            Some(What::Prefix(prefix)) => Scope::Prefix(prefix),
            // Validation refuses it.
            None => Scope::Prefix(""),
        };
        let right = Right::Read;
        vec![Permission { right, scope }]
    }
}

/// Requests without a holder.
macro_rules! requests {
    (|$this:ident| $permissions:expr, $($request:ident)*) => {$(
        impl ControlledRequest for v1::$request {
            fn permissions(&self) -> Vec<Permission<'_>> {
                let $this = self;
                $permissions
            }
        }
    )*};
}

requests! { |this| read_prefix(&this.prefix), ListRequest ListLocksRequest ListContendedRequest }
requests! { |this| vec![on(Right::Read, &this.resource)], DescribeRequest HistoryRequest }
requests! { |this| vec![on(Right::Admit, &this.resource)], AdmitRequest HighWaterRequest ReportRequest }
requests! { |_this| Vec::new(), StatusRequest WhoAmIRequest ListCallersRequest }

/// Requests of operators. The log has each of them.
macro_rules! changes {
    (|$this:ident| $change:expr, $($request:ident)*) => {$(
        impl ControlledRequest for v1::$request {
            fn permissions(&self) -> Vec<Permission<'_>> {
                match self.change() {
                    Some(Change::Revocation { resource, .. }) => vec![on(Right::Operate, resource)],
                    _ => operate(),
                }
            }

            fn change(&self) -> Option<Change<'_>> {
                let $this = self;
                Some($change)
            }
        }
    )*};
}

changes! {
    |this| Change::Revocation { resource: &this.resource, token: this.token, reason: &this.reason },
    RevokeRequest BeginRevocationRequest
}
changes! {
    |this| Change::OfCluster(this),
    RaiseFloorRequest FinalizeRequest TransferLeaderRequest
    FormClusterRequest AddNodeRequest PromoteRequest RemoveNodeRequest UpdateNodeRequest ReplaceNodeRequest
}

/// The start of a stream. Any known caller may open one, and each operation on it is checked later.
pub(in crate::api) struct OpenStream;

impl ControlledRequest for OpenStream {
    fn permissions(&self) -> Vec<Permission<'_>> {
        Vec::new()
    }
}

impl Admission {
    /// Checks the permissions of a caller, and makes the holder names in its request its own. Returns `None`
    /// without access control.
    pub(in crate::api) fn authorize(
        &self,
        origin: &CallOrigin,
        method: &'static str,
        request: &mut dyn ControlledRequest,
    ) -> Result<Option<Arc<Caller>>, Failure> {
        let Some(access) = &self.access else {
            return Ok(None);
        };
        let caller = access.authorize(origin, method, &request.permissions())?;
        for HolderName { name, granted } in request.holders() {
            // A name with a caller's name may belong to a caller that is no longer in the access file.
            let is_older = !name.contains('/')
                && granted.is_some_and(|resource| self.is_held_by(resource, name));
            if !is_older {
                add_caller(&caller.name, name)?;
            }
        }
        Ok(Some(caller))
    }

    /// Checks a call that another node has forwarded. That node has checked the rights, and sends only the caller's name.
    pub(in crate::api) fn check_forwarded(&self, caller: &str) -> Result<(), Failure> {
        if self.access.is_some() && caller.is_empty() {
            let why = "the node that forwarded this call has not checked its caller: give all nodes the same \
                       access file";
            return Err(Failure::new(Reason::PermissionDenied, why));
        }
        Ok(())
    }

    /// Completes if the caller of a waiting request loses its permission.
    pub(in crate::api) async fn wait_for_refusal(
        &self,
        origin: &CallOrigin,
        method: &'static str,
        request: &(dyn ControlledRequest + Sync),
    ) -> Failure {
        let refusal = wait_for_refusal(self.access.as_ref(), origin, method, request).await;
        // The request stays in its queue for a moment, and may be granted in the meantime.
        let effect = Effect::Unknown;
        Failure { effect, ..refusal }
    }

    /// Completes if the caller of a watch loses its permission. Like a watcher, the future holds nothing that the node must
    /// release to stop.
    pub(in crate::api) fn watch_refusal(
        &self,
        origin: CallOrigin,
        method: &'static str,
        request: v1::WatchRequest,
    ) -> impl Future<Output = Failure> + Send + use<> {
        let access = self.access.clone();
        async move { wait_for_refusal(access.as_ref(), &origin, method, &request).await }
    }

    fn is_held_by(&self, resource: &str, holder: &str) -> bool {
        let Ok(resource) = ResourceName::new(resource) else {
            return false;
        };
        let is_held = |replica: &Replica| {
            let live = replica.live_grant(&resource, clock::now());
            live.is_some_and(|live| live.grant.holder.as_str() == holder)
        };
        self.node.read_applied(is_held).unwrap_or_default()
    }
}

async fn wait_for_refusal(
    access: Option<&AccessControl>,
    origin: &CallOrigin,
    method: &'static str,
    request: &(dyn ControlledRequest + Sync),
) -> Failure {
    let Some(access) = access else {
        return std::future::pending().await;
    };
    let needed = request.permissions();
    access.wait_for_refusal(origin, method, &needed).await
}

/// Puts the caller's name before a holder name, so that callers cannot use each other's grants.
fn add_caller(caller: &str, holder: &mut String) -> Result<(), Failure> {
    let own = holder.strip_prefix(caller);
    // Validation refuses an empty name, with a better message.
    if own.is_some_and(|rest| rest.starts_with('/')) || holder.is_empty() {
        return Ok(());
    }
    let chars_max = HOLDER_CHARS_MAX - caller.chars().count() - 1;
    if holder.chars().count() > chars_max {
        let limit = format!("at most {chars_max} characters, because `{caller}/` is put before it");
        return Err(Failure::invalid("holder", limit));
    }
    *holder = format!("{caller}/{holder}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_holder_name_begins_with_its_caller() {
        for (given, expected) in [
            ("me", "billing/me"),
            ("billing/me", "billing/me"),
            ("billing-2", "billing/billing-2"),
            ("ops/me", "billing/ops/me"),
            ("", ""),
        ] {
            let mut holder = given.to_owned();
            add_caller("billing", &mut holder).unwrap();
            assert_eq!(holder, expected);
        }
        let mut longest = "é".repeat(HOLDER_CHARS_MAX - 8);
        add_caller("billing", &mut longest).unwrap();
        assert_eq!(longest.chars().count(), HOLDER_CHARS_MAX);
        let refused = add_caller("billing", &mut "x".repeat(HOLDER_CHARS_MAX - 7)).unwrap_err();
        assert!(refused.message.contains("at most 72"), "{refused}");
    }
}
