//! The traits that the author of a test implements, and the types of their methods.

use std::{error::Error, future::Future};

use fencepost_core::{
    guard::{GuardError, Refusal},
    resource::ResourceName,
    sequencer::{NoIssuer, PresentedToken, Sequencer},
    token::TokenValue,
};
use serde::{Deserialize, Serialize};

use super::{Profile, Steps};

/// Any error, so that `?` works on all of them.
pub type BoxError = Box<dyn Error + Send + Sync>;

/// The guard under test, together with the resources that it protects.
pub trait Subject {
    /// Where the values and marks are stored.
    type Instance: Instance;

    /// The name, the rules and the capabilities of this subject.
    fn profile(&self) -> Profile;

    /// Creates an instance without values and marks. Each case gets a new one.
    ///
    /// # Errors
    ///
    /// The case is reported as failed.
    fn create_instance(&self) -> impl Future<Output = Result<Self::Instance, BoxError>> + Send;
}

/// One store of values and marks: a database, a directory, a running service.
pub trait Instance: Send + Sync {
    /// The access of one process to this instance.
    type Handle: Handle;

    /// Opens the instance as another process would. Handles must share nothing else: if each process has a
    /// connection, each handle needs one.
    ///
    /// # Errors
    ///
    /// The case is reported as failed.
    fn open(&self) -> impl Future<Output = Result<Self::Handle, BoxError>> + Send;

    /// Restarts the instance, so that it loses what was only in memory. The kit has dropped all handles
    /// before. Called only if the profile declares [`Profile::durable`].
    ///
    /// The default does nothing. It is correct if only handles keep state in memory.
    ///
    /// # Errors
    ///
    /// The case is reported as failed.
    fn restart(&mut self) -> impl Future<Output = Result<(), BoxError>> + Send {
        async { Ok(()) }
    }

    /// Takes a backup in the same way as in production, and keeps it. Called only if the profile declares
    /// [`Profile::with_backup`].
    ///
    /// # Errors
    ///
    /// The case is reported as failed.
    fn back_up(&mut self) -> impl Future<Output = Result<(), BoxError>> + Send {
        async { Err(BoxError::from("`Instance::back_up` is not implemented")) }
    }

    /// Restores the backup. The kit has dropped all handles before.
    ///
    /// # Errors
    ///
    /// The case is reported as failed.
    fn restore(&mut self) -> impl Future<Output = Result<(), BoxError>> + Send {
        async { Err(BoxError::from("`Instance::restore` is not implemented")) }
    }
}

/// The access of one process to an instance.
pub trait Handle: Send + 'static {
    /// Writes the value if the guard admits the token, and returns the guard's answer.
    ///
    /// If check and write are separate steps, call [`Steps::pause`] between them, and pass its error on with
    /// `?`. The kit then interleaves two writers there, and simulates crashes. A single atomic step needs no
    /// call.
    ///
    /// # Errors
    ///
    /// The kit assumes that the write may or may not have taken effect.
    fn write(
        &mut self,
        write: &Write,
        steps: &mut Steps,
    ) -> impl Future<Output = Result<Answer, BoxError>> + Send;

    /// Reads what is stored for a resource.
    ///
    /// # Errors
    ///
    /// The case is reported as failed, except in races, which tolerate failed reads.
    fn read(
        &mut self,
        resource: &ResourceName,
    ) -> impl Future<Output = Result<Contents, BoxError>> + Send;
}

/// A write, as a holder sends it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Write {
    /// The resource to write.
    pub resource: ResourceName,
    /// The token that the holder presents. Some cases present one that was granted for another resource.
    pub presented: PresentedToken,
    /// The value to store, unique within a case.
    pub value: u32,
}

impl Write {
    /// The presented token as a sequencer, or `None` if the issuer is missing.
    #[must_use]
    pub fn sequencer(&self) -> Option<Sequencer> {
        Some(Sequencer {
            issuer: self.presented.issuer.clone()?,
            resource: self.presented.resource.clone(),
            token: self.presented.token,
        })
    }
}

/// The guard's answer to a write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Answer {
    /// The write took effect.
    Admitted,
    /// Refused, because a higher token was admitted before.
    Stale {
        /// The lowest token that would have been admitted, if the guard reports it.
        required: Option<TokenValue>,
    },
    /// Refused without comparing the token, because it belongs to another issuer or another resource.
    Foreign,
    /// Refused, because something is missing or malformed.
    Invalid,
    /// Any other answer, as text. No case expects it.
    Other(String),
}

impl Answer {
    /// Converts the result of a guard, such as that of [`Guard::admit`](fencepost_core::guard::Guard::admit).
    ///
    /// # Errors
    ///
    /// The guard's failure, which is no answer.
    pub fn of<E>(result: Result<(), GuardError<E>>) -> Result<Self, E> {
        match result {
            Ok(()) => Ok(Self::Admitted),
            Err(GuardError::Refused(refusal)) => Ok(refusal.into()),
            Err(GuardError::Failed(error)) => Err(error),
        }
    }
}

impl From<Refusal> for Answer {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Stale { required, .. } => Self::Stale {
                required: Some(required),
            },
            Refusal::Foreign(_) => Self::Foreign,
        }
    }
}

impl From<NoIssuer> for Answer {
    fn from(_: NoIssuer) -> Self {
        Self::Invalid
    }
}

/// What is stored for a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Contents {
    /// The value of the last write that took effect. `None` before the first write, and if the guard stores no
    /// values.
    pub value: Option<u32>,
    /// The high-water mark. `None` before the first write, and if marks cannot be read.
    pub mark: Option<TokenValue>,
}
