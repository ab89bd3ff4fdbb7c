//! Access control: identifies the caller of each call, and checks its rights.
//!
//! The node that receives a call checks it, before Raft is involved, because replicas with different files
//! must not decide differently about the same log entry. The leader trusts the caller's name in a
//! forwarded call. It applies the limits of a caller from its own file, also before Raft is involved.

mod authorization;
mod caller;
mod certificate_ends;
mod limits;
mod reload;
mod rules;
mod token_hash;
mod warnings;

use std::{
    net::IpAddr,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
};

use authorization::Authorization;
use certificate_ends::CertificateEnds;
use fencepost_core::secrets::hide_certain;
use fencepost_proto::failure::{Failure, Reason};
use http::HeaderMap;
use tokio::sync::watch;
use tonic::{Extensions, Request, metadata::MetadataMap};

use crate::{
    audit::{self, AuditLog, CallRecord},
    clock,
    port::{ConnectionBudget, ConnectionInfo, ConnectionLoad, InputEnd, TlsClient},
    telemetry::{Counter, Gauge, Metrics},
};

pub use caller::{Caller, Permission, Right, Scope};
pub(crate) use limits::CallerLimits;
pub use rules::AccessRules;

/// Where a call comes from, and what proves who sent it.
#[derive(Clone, Debug, Default)]
pub struct CallOrigin {
    /// The address of the client. `None` for programs that embed the services.
    pub client: Option<IpAddr>,
    tls: Option<TlsClient>,
    certificate_validity: Option<RangeInclusive<u64>>,
    token: Option<Authorization>,
    input_end: Option<InputEnd>,
    memory: Option<ConnectionBudget>,
    load: Option<Arc<ConnectionLoad>>,
}

impl CallOrigin {
    /// Reads the connection and the `authorization` header of a call.
    pub fn of<T>(request: &Request<T>) -> Self {
        Self::from_parts(request.metadata(), request.extensions())
    }

    /// Not generic, so that it is compiled once and not for each method.
    fn from_parts(metadata: &MetadataMap, extensions: &Extensions) -> Self {
        let connection = extensions.get::<ConnectionInfo>();
        CallOrigin {
            client: connection.map(ConnectionInfo::client),
            tls: connection.and_then(ConnectionInfo::tls).cloned(),
            certificate_validity: connection.and_then(ConnectionInfo::certificate_validity),
            memory: extensions.get().cloned(),
            load: connection.map(ConnectionInfo::load).cloned(),
            token: Authorization::of(metadata.as_ref()),
            input_end: extensions.get().cloned(),
        }
    }

    pub(crate) fn load(&self) -> Option<&ConnectionLoad> {
        self.load.as_deref()
    }

    /// Whether a caller with HTTP/1 has closed at least its sending side.
    pub(crate) fn has_input_ended(&self) -> bool {
        self.input_end
            .as_ref()
            .is_some_and(|end| end.0.is_cancelled())
    }

    /// Waits for [`Self::has_input_ended`].
    pub(crate) async fn input_ended(&self) {
        match &self.input_end {
            Some(end) => end.0.cancelled().await,
            None => std::future::pending().await,
        }
    }
}

/// The current access rules of a node. Clones share them.
#[derive(Clone, Debug)]
pub struct AccessControl {
    path: Arc<Path>,
    rules: watch::Sender<Arc<AccessRules>>,
    hash: Gauge,
    reload_failures: Counter,
    /// Whether the file has changed and cannot be used, so that the old rules stay.
    has_failed: Arc<AtomicBool>,
    certificate_ends: Arc<CertificateEnds>,
    /// Weak, because open watches hold this object, and the log holds the store.
    audit: Weak<AuditLog>,
}

/// Why an access file cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("cannot use the access file {}: {why}", path.display())]
pub struct AccessFileError {
    path: PathBuf,
    why: String,
}

impl AccessControl {
    /// Reads the access file.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or has a mistake.
    pub fn open(
        path: &Path,
        metrics: &Metrics,
        audit: Option<&Arc<AuditLog>>,
    ) -> Result<Self, AccessFileError> {
        let rules = AccessRules::load(path).map_err(|why| AccessFileError {
            path: path.to_owned(),
            why,
        })?;
        metrics.access_file_hash.set(rules.hash);
        Ok(AccessControl {
            path: path.into(),
            rules: watch::Sender::new(Arc::new(rules)),
            hash: metrics.access_file_hash.clone(),
            reload_failures: metrics.access_reload_failures.clone(),
            has_failed: Arc::default(),
            certificate_ends: Arc::default(),
            audit: audit.map(Arc::downgrade).unwrap_or_default(),
        })
    }

    pub(crate) fn current(&self) -> Arc<AccessRules> {
        Arc::clone(&self.rules.borrow())
    }

    /// For the status, which all callers may read. So the texts name no caller.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = String> + use<> {
        let file = self.has_failed.load(Ordering::Relaxed).then_some(
            "it cannot use its changed access file, so the old rules stay, and it would not start: correct the file as its \
             log says",
        );
        let expires_soon = self.certificate_ends.any_is_near(clock::wall_ms() / 1000);
        let certificate = expires_soon.then_some(
            "the certificate of a caller expires within 30 days: its log names the caller, who loses its locks unless you \
             replace it",
        );
        file.into_iter().chain(certificate).map(str::to_owned)
    }

    /// The earliest end among the certificates that a caller has lately used here, in seconds since 1970.
    pub(crate) fn certificate_end(&self, caller: &str) -> Option<u64> {
        let now = clock::wall_ms() / 1000;
        self.certificate_ends.earliest(caller, now)
    }

    /// Returns whether a request has an access token with any rights. Fails if it has a wrong one.
    pub(crate) fn check_token(&self, headers: &HeaderMap) -> Result<bool, Failure> {
        let Some(token) = Authorization::of(headers) else {
            return Ok(false);
        };
        let rules = self.current();
        Ok(token.caller(&rules)?.has_any_right())
    }

    /// Returns the caller, if it has all the permissions that its call needs.
    ///
    /// # Errors
    ///
    /// Who the caller is, what it lacks, and what would grant it.
    pub fn authorize(
        &self,
        origin: &CallOrigin,
        method: &'static str,
        needed: &[Permission<'_>],
    ) -> Result<Arc<Caller>, Failure> {
        for needed in needed {
            needed.scope.check_length()?;
        }
        let caller = identify(&self.current(), origin);
        if let (Ok(caller), Some(validity)) = (&caller, &origin.certificate_validity) {
            let (ends, now) = (&self.certificate_ends, clock::wall_ms() / 1000);
            ends.record(&caller.name, origin.client, validity, now);
        }
        let missing = match &caller {
            Ok(caller) => needed.iter().find(|needed| !caller.has(**needed)),
            Err(_) => None,
        };
        let result = match (&caller, missing) {
            (Ok(caller), Some(missing)) => Err(missing_right(caller, *missing)),
            _ => caller.clone(),
        };
        let record = CallRecord {
            method,
            client: origin.client,
            caller: caller.as_ref().map_or("", |caller| &caller.name),
            resource: missing.or(needed.first()).and_then(Permission::resource),
            refusal: result.as_ref().err().map(|refusal| &*refusal.message),
        };
        if let (Ok(caller), Some(memory)) = (&result, &origin.memory)
            && caller.has_any_right()
        {
            memory.share();
        }
        let is_operation = needed.iter().any(|needed| needed.right == Right::Operate);
        if is_operation && result.is_ok() {
            self.check_audit_room()?;
        }
        if is_operation || record.refusal.is_some() {
            self.record(&record);
        }
        result
    }

    /// Refuses the call of an operator if the audit log cannot record it.
    fn check_audit_room(&self) -> Result<(), Failure> {
        if self.audit.upgrade().is_some_and(|audit| audit.is_full()) {
            let message = format!(
                "a write to the --audit-log of this node hangs, and its queue has reached the limit of {} bytes: \
                 use another node",
                audit::QUEUED_BYTES_MAX
            );
            return Err(Failure::new(Reason::Overloaded, message));
        }
        Ok(())
    }

    fn record(&self, call: &CallRecord<'_>) {
        if let Some(why) = call.refusal {
            let client = call.client.map(tracing::field::display);
            tracing::warn!(client, method = call.method, why, "refused a call");
        }
        if let Some(audit) = self.audit.upgrade() {
            audit.record_call(call);
        }
    }

    /// Waits until a caller has lost a permission that it had, and returns the refusal.
    pub async fn wait_for_refusal(
        &self,
        origin: &CallOrigin,
        method: &'static str,
        needed: &[Permission<'_>],
    ) -> Failure {
        let mut rules = self.rules.subscribe();
        loop {
            rules.mark_unchanged();
            if let Err(refusal) = self.authorize(origin, method, needed) {
                return refusal;
            }
            // This object has a sender, so the channel stays open.
            let _ = rules.changed().await;
        }
    }
}

/// Finds the caller. All proofs that are in the access file must name the same one.
fn identify(rules: &AccessRules, origin: &CallOrigin) -> Result<Arc<Caller>, Failure> {
    let unknown = |why: &str| Err(Failure::new(Reason::Unauthenticated, why));
    let Some(tls) = &origin.tls else {
        return unknown("this node identifies its callers, which requires TLS");
    };
    let by_token = origin.token.as_ref().map(|token| token.caller(rules));
    let mut callers = rules
        .by_certificate(&tls.names)
        .chain(by_token.transpose()?);
    let Some(caller) = callers.next() else {
        if tls.names.is_empty() {
            return unknown(
                "the call has neither a client certificate nor an access token; a certificate counts only with a \
                 DNS name or URI as a subject alternative name, because its common name is ignored",
            );
        }
        let names = tls.names.join("`, `");
        return unknown(&format!(
            "the access file does not contain any name of the client's certificate: `{names}`"
        ));
    };
    match callers.find(|other| other.name != caller.name) {
        None => Ok(Arc::clone(caller)),
        Some(other) => unknown(&format!(
            "the certificate and the access token of this call belong to two callers, `{}` and `{}`",
            caller.name, other.name
        )),
    }
}

fn missing_right(caller: &Caller, needed: Permission<'_>) -> Failure {
    let Permission { right, scope } = needed;
    let (name, key) = (&caller.name, right.key());
    let remedy = match scope {
        _ if right == Right::Operate => format!("lacks `{key} = true`"),
        Scope::Resource(resource) => {
            format!("has no entry for it in `{key}`, such as \"{resource}\"")
        }
        Scope::Prefix(_) | Scope::Cluster => {
            let entries: Vec<_> = caller.read.iter().chain(&caller.hold).collect();
            format!("only has {entries:?}")
        }
    };
    let message =
        format!("`{name}` may not {key} {scope}: its section of the access file {remedy}");
    Failure::new(Reason::PermissionDenied, hide_certain(&message))
}
