//! The client, with the names of the first release.

use std::ops::Deref;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use fencepost_core::__renamed as renamed;
use fencepost_core::grant::{LeftHow, Ttl};
use fencepost_core::guard::EqualTokens;
use fencepost_core::resource::{Holder, ResourceName};

// The warnings then show paths that work in the user's program.
use crate as fencepost;
use crate::api::{self, Environment};
use crate::base::outcome;
use crate::hold::{self, HoldError};

pub use crate::api::read::Page;
pub use crate::api::register::{AdmitOutcome, ReportOutcome};
pub use crate::api::status::{Leader, Member, NodeStatus, Role};
pub use crate::api::watch::{Change, Watch, WatchEvent};
pub use crate::base::address::{Address, AddressError};
pub use crate::base::clock::{BootClock, BootInstant, Clock, Sleep};
pub use crate::base::cursor::{Cursor, CursorError};
pub use crate::base::error::{Cause, Error, ErrorKind};
pub use crate::base::outcome::{
    HeldBy, Inspection, LiveGrant, ReleaseOutcome, RenewOutcome, Renewal, RevokeOutcome,
};
pub use crate::base::request::{RequestKey, RequestKeyError};
pub use crate::base::settings::Options;
pub use crate::hold::Holders;

renamed! {
    type Acquired = fencepost::AcquiredGrant;
    type Ahead = fencepost::AheadToken;
    type Ask = fencepost::AcquireRequest;
    type Dial = fencepost::Connector;
    type Ended = fencepost::EndedGrant;
    type EndpointsError = fencepost::SettingsError;
    type Held = fencepost::HeldLock;
    type Holding = fencepost::CurrentHolder;
    type Lost = fencepost::LockLost;
    type LostHow = fencepost::LossReason;
    type Mismatch = fencepost::ClusterMismatch;
    type Moment = fencepost::EventBatch;
    type Register = fencepost::GuardRegister;
    type RegisterError = fencepost::GuardRegisterError;
    type Watching = fencepost::WatchOptions;
}

impl Held {
    renamed! { fn acquired = grant(self: &Self) -> &Acquired; }
    renamed! {
        async fn safe_until_after = safe_until_changed(self: &Self, known: Option<BootInstant>) -> Option<BootInstant>;
    }
}

impl Lost {
    renamed! { fn how = reason(self: &Self) -> LostHow; }
}

impl LostHow {
    renamed! {
        variant RanOut = NotRenewed;
        variant Stopped = RuntimeStopped;
    }
}

#[deprecated = "use `fencepost::Client`"]
#[derive(Clone)]
pub struct Client(api::Client);

impl Deref for Client {
    type Target = api::Client;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

#[deprecated = "use the method of the same name of `fencepost::Client`"]
impl Client {
    pub fn connect<E: AsRef<str>>(
        endpoints: impl IntoIterator<Item = E>,
        options: Options,
    ) -> Result<Self, EndpointsError> {
        api::Client::connect(endpoints, options).map(Self)
    }

    #[deprecated = "use `fencepost::Client::connect_with`"]
    pub fn connect_in<E: AsRef<str>>(
        surroundings: Surroundings,
        endpoints: impl IntoIterator<Item = E>,
        options: Options,
    ) -> Result<Self, EndpointsError> {
        let environment = Environment {
            clock: surroundings.clock,
            seed: surroundings.seed,
            connector: surroundings.dial,
        };
        api::Client::connect_with(environment, endpoints, options).map(Self)
    }

    #[deprecated = "use `hold(resource).take_over(holder)` of `fencepost::Client`"]
    pub fn hold(&self, resource: &ResourceName, holder: &Holder) -> Hold {
        Hold(self.0.hold(resource).take_over(holder))
    }

    pub async fn acquire(
        &self,
        resource: &ResourceName,
        holder: &Holder,
        ttl: Ttl,
    ) -> Result<AcquireOutcome, Error> {
        let outcome = self.0.acquire(resource, holder, ttl).await?;
        Ok(AcquireOutcome::new(outcome))
    }

    pub async fn acquire_with(&self, ask: &mut Ask) -> Result<AcquireOutcome, Error> {
        self.0.acquire_with(ask).await.map(AcquireOutcome::new)
    }

    pub async fn withdraw(&self, ask: &mut Ask) -> Result<WithdrawOutcome, Error> {
        Ok(match self.0.withdraw(ask).await? {
            outcome::WithdrawOutcome::LeftQueue(how) => WithdrawOutcome::Left(how),
            outcome::WithdrawOutcome::Granted(grant) => WithdrawOutcome::Granted(grant),
            outcome::WithdrawOutcome::Ended(grant) => WithdrawOutcome::Ended(grant),
            outcome::WithdrawOutcome::Stale => WithdrawOutcome::Stale,
            outcome::WithdrawOutcome::Refused => WithdrawOutcome::Refused,
        })
    }

    #[deprecated = "use `acquire_request`"]
    pub fn ask(&self, resource: ResourceName, holder: Holder, ttl: Ttl) -> Ask {
        self.acquire_request(resource, holder, ttl)
    }

    #[deprecated = "use `keep_alive`"]
    pub fn keep(&self, acquired: Acquired) -> Held {
        self.keep_alive(acquired)
    }

    #[deprecated = "use `guard_register`"]
    pub fn register(&self, equal: EqualTokens) -> Register {
        self.guard_register(equal)
    }

    #[deprecated = "use `wait_until_free`"]
    pub async fn until_free(&self, resource: &ResourceName) -> Result<(), Error> {
        self.wait_until_free(resource).await
    }

    #[deprecated = "use `finish`"]
    pub async fn settled(&self) {
        self.finish().await;
    }
}

#[deprecated = "use `fencepost::Environment`"]
pub struct Surroundings {
    pub clock: Arc<dyn Clock>,
    pub seed: Option<u64>,
    #[deprecated = "use `connector` of `fencepost::Environment`"]
    pub dial: Dial,
}

impl Default for Surroundings {
    fn default() -> Self {
        let environment = Environment::default();
        Self {
            clock: environment.clock,
            seed: environment.seed,
            dial: environment.connector,
        }
    }
}

#[deprecated = "use `fencepost::AcquireOutcome`"]
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AcquireOutcome {
    Granted(Acquired),
    #[deprecated = "use `fencepost::AcquireOutcome::HeldByOther`"]
    Held(HeldBy),
    Ended(Ended),
    #[deprecated = "use `fencepost::AcquireOutcome::LeftQueue`"]
    Left(LeftHow),
}

impl AcquireOutcome {
    fn new(outcome: outcome::AcquireOutcome) -> Self {
        match outcome {
            outcome::AcquireOutcome::Granted(grant) => Self::Granted(grant),
            outcome::AcquireOutcome::HeldByOther(by) => Self::Held(by),
            outcome::AcquireOutcome::Ended(grant) => Self::Ended(grant),
            outcome::AcquireOutcome::LeftQueue(how) => Self::Left(how),
        }
    }
}

#[deprecated = "use `fencepost::WithdrawOutcome`"]
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WithdrawOutcome {
    #[deprecated = "use `fencepost::WithdrawOutcome::LeftQueue`"]
    Left(LeftHow),
    Granted(Acquired),
    Ended(Ended),
    Stale,
    Refused,
}

#[deprecated = "use `fencepost::Hold`"]
#[derive(Debug, Clone)]
#[must_use = "a hold does nothing unless awaited"]
pub struct Hold(hold::Hold);

#[deprecated = "use the method of the same name of `fencepost::Hold`"]
impl Hold {
    pub fn ttl(self, ttl: Ttl) -> Self {
        Self(self.0.ttl(ttl))
    }

    pub fn wait(self, wait: Duration) -> Self {
        Self(self.0.wait(wait))
    }

    pub async fn until_held(self) -> Result<Held, Error> {
        self.0.until_held().await
    }
}

impl IntoFuture for Hold {
    type Output = Result<HoldOutcome, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async {
            match self.0.await {
                Ok(lock) => Ok(HoldOutcome::Held(lock)),
                Err(HoldError::HeldByOther { by, .. }) => Ok(HoldOutcome::Refused(*by)),
                Err(HoldError::Ended { grant, .. }) => Ok(HoldOutcome::Ended(grant)),
                Err(HoldError::LeftQueue { how, .. }) => Ok(HoldOutcome::Left(how)),
                Err(HoldError::Failed(error)) => Err(error),
            }
        })
    }
}

#[deprecated = "use `Result<fencepost::HeldLock, fencepost::HoldError>`"]
#[derive(Debug)]
#[must_use = "dropping a lock releases it"]
pub enum HoldOutcome {
    Held(Held),
    Refused(HeldBy),
    Ended(Ended),
    Left(LeftHow),
}

impl HoldOutcome {
    #[deprecated = "use `fencepost::Client::hold`, which returns the lock or an error"]
    pub fn held(self) -> Result<Held, NotHeld> {
        match self {
            Self::Held(lock) => Ok(lock),
            Self::Refused(by) => Err(NotHeld::Refused(by)),
            Self::Ended(grant) => Err(NotHeld::Ended(grant)),
            Self::Left(how) => Err(NotHeld::Left(how)),
        }
    }
}

#[deprecated = "use `fencepost::HoldError`"]
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotHeld {
    #[error("it is {0}")]
    Refused(HeldBy),
    #[error("it was granted with token {}, and that grant is {}", .0.token, .0.how)]
    Ended(Ended),
    #[error("its place in line was {0}")]
    Left(LeftHow),
}
