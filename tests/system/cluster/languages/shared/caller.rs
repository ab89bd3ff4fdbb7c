//! One hold of a shared lock by the driver, and what the cluster and the proxy see of it.

use std::time::Duration;

use fencepost_proto::{
    failure::{Failure, Reason},
    v1::Grant,
};
use fencepost_testing::{nodes::Cluster, proxied_calls::CallFault};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::languages::{
    commands::{LONG, token, unique},
    fixture::{Backend, Fixture, poll},
};

pub(in crate::languages) const SIDES: [Side; 2] = [Side::Shared, Side::Exclusive];
pub(super) const SLOTS: usize = 256;

/// The time for a wrong client to do what a correct one does not do.
pub(super) const PAUSE: Duration = Duration::from_millis(150);

/// How long a trial waits for something that a client may never do after a stall of the machine.
pub(super) const SOON: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::languages) enum Side {
    Shared,
    Exclusive,
}

impl Side {
    pub(super) fn other(self) -> Self {
        match self {
            Self::Shared => Self::Exclusive,
            Self::Exclusive => Self::Shared,
        }
    }

    pub(super) fn resources(self, name: &str) -> Vec<String> {
        match self {
            Self::Shared => (0..SLOTS)
                .map(|slot| format!("{name}/shared/{slot}"))
                .collect(),
            Self::Exclusive => vec![format!("{name}/exclusive")],
        }
    }

    pub(super) fn op(self) -> &'static str {
        match self {
            Self::Shared => "hold_shared",
            Self::Exclusive => "hold_exclusive",
        }
    }

    /// The driver's event at the start of the work.
    pub(super) fn held(self) -> &'static str {
        match self {
            Self::Shared => "held",
            Self::Exclusive => "held_all",
        }
    }
}

pub(in crate::languages) struct Caller<'a, B = Cluster> {
    fixture: &'a Fixture<B>,
    pub(super) side: Side,
    /// The name of the lock.
    pub(super) name: String,
    pub(in crate::languages) id: String,
}

impl<'a, B: Backend> Caller<'a, B> {
    /// A caller of a new lock. It has not sent its request yet.
    pub(in crate::languages) fn new(fixture: &'a Fixture<B>, side: Side) -> Self {
        Self {
            fixture,
            side,
            name: unique("catalog"),
            id: unique(side.op()),
        }
    }

    /// Like [`Self::new`], and the test occupies [`Self::blocker`].
    pub(super) async fn blocked(fixture: &'a Fixture<B>, side: Side) -> Self {
        let caller = Self::new(fixture, side);
        fixture.occupy(&caller.blocker()).await;
        caller
    }

    /// A further caller of the same lock.
    pub(in crate::languages) fn another(&self, side: Side) -> Self {
        Self {
            name: self.name.clone(),
            ..Self::new(self.fixture, side)
        }
    }

    /// The last resource of the other side.
    pub(super) fn blocker(&self) -> String {
        self.side.other().resources(&self.name).pop().unwrap()
    }

    pub(super) fn prefix(&self) -> String {
        format!("{}/", self.name)
    }

    /// The method, and the resource or prefix, with which the caller reads the other side.
    pub(super) fn read(&self) -> (&'static str, String) {
        match self.side {
            Side::Shared => ("Inspect", self.blocker()),
            Side::Exclusive => ("List", format!("{}/shared/", self.name)),
        }
    }

    pub(in crate::languages) fn request(&self, wait: Duration) {
        self.request_with(json!({"wait_ms": wait.as_millis()}));
    }

    /// The TTL and the wait are [`LONG`], unless `fields` has others.
    pub(super) fn request_with(&self, mut fields: Value) {
        let long = LONG.as_millis();
        let defaults = json!({"resource": self.name, "ttl_ms": long, "wait_ms": long});
        for (name, value) in defaults.as_object().unwrap() {
            let fields = fields.as_object_mut().unwrap();
            fields.entry(name).or_insert(value.clone());
        }
        self.fixture
            .driver
            .send_with(self.side.op(), &self.id, fields);
    }

    /// An exclusive caller gets a long minimum hold, which must not keep the grant of work that has not started.
    pub(super) fn request_with_minimum(&self, wait: Duration) {
        let mut fields = json!({"wait_ms": wait.as_millis()});
        if self.side == Side::Exclusive {
            fields["at_least_ms"] = json!(LONG.as_millis());
        }
        self.request_with(fields);
    }

    /// Holds a lock whose other side is free, and returns the fences.
    pub(in crate::languages) async fn hold(&self) -> Vec<(String, u64)> {
        self.request(LONG);
        self.expect_held().await
    }

    /// Waits for the start of the work, and returns the resources and tokens that a guard gets.
    pub(in crate::languages) async fn expect_held(&self) -> Vec<(String, u64)> {
        let held = self.fixture.driver.expect(&self.id, self.side.held()).await;
        let fence = |lease: &Value| (lease["resource"].as_str().unwrap().to_owned(), token(lease));
        match self.side {
            Side::Shared => vec![fence(&held)],
            Side::Exclusive => held["leases"]
                .as_array()
                .unwrap()
                .iter()
                .map(fence)
                .collect(),
        }
    }

    /// Returns the next event. A trial is missed if it does not have this name, or does not come [`SOON`].
    pub(super) async fn expect_soon(&self, name: &str) -> Result<Value, String> {
        match timeout(SOON, self.fixture.driver.next(&self.id)).await {
            Ok(event) if event["event"] == name => Ok(event),
            Ok(event) => Err(format!("expected `{name}`, got {event}")),
            Err(_) => Err(format!("{} has not printed `{name}`", self.id)),
        }
    }

    /// Whether the driver has printed such an event, and no step has taken it yet.
    pub(super) fn has_printed(&self, name: &str) -> bool {
        !self.fixture.driver.notifications(&self.id, name).is_empty()
    }

    pub(super) fn has_started(&self) -> bool {
        self.has_printed(self.side.held())
    }

    pub(super) async fn assert_waits(&self) {
        sleep(PAUSE).await;
        assert!(
            !self.has_started(),
            "{} works beside an earlier holder",
            self.id
        );
    }

    /// Requires that the caller waits for [`Self::blocker`], and then works. Returns its token.
    pub(super) async fn hand_over(&self) -> u64 {
        self.assert_waits().await;
        self.fixture.vacate(&self.blocker()).await;
        self.expect_held().await[0].1
    }

    /// Waits until `select` returns a value for the live grants of the caller's side.
    pub(super) async fn wait_for_grants<T>(
        &self,
        what: &str,
        select: impl Fn(Vec<Grant>) -> Option<T>,
    ) -> T {
        let what = format!("the side {:?} of {} {what}", self.side, self.name);
        let (prefix, resources) = (self.prefix(), self.side.resources(&self.name));
        poll(&what, async || {
            // The box keeps the nested futures within the compiler's recursion limit.
            select(Box::pin(B::grants(self.fixture, &prefix, &resources)).await)
        })
        .await
    }

    /// Waits for a grant on the caller's side, whose token is above `token`.
    pub(super) async fn wait_for_grant_above(&self, token: u64) -> Grant {
        self.wait_for_grants("has a new grant", |grants| {
            grants.into_iter().find(|grant| token_of(grant) > token)
        })
        .await
    }

    pub(in crate::languages) async fn wait_for_grant(&self) -> Grant {
        self.wait_for_grant_above(0).await
    }

    pub(super) async fn wait_until_side_is_free(&self) {
        self.wait_for_grants("is free", |grants| grants.is_empty().then_some(()))
            .await;
    }
}

pub(super) fn token_of(grant: &Grant) -> u64 {
    grant.token.as_ref().unwrap().value
}

pub(super) fn refusal(reason: Reason) -> CallFault {
    CallFault::End(Failure::new(reason, "on purpose").into_status())
}

pub(super) fn assert_mentions(event: &Value, text: &str) {
    let message = event["message"].as_str().unwrap_or_default();
    assert!(message.contains(text), "expected {text:?} in {event}");
}
