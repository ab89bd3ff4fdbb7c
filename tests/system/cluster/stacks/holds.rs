//! The application holds a side of a shared lock at a real node, and gives the guard what its library has returned.

use fencepost::{Client, LiveGrant, Options, sequencer::Sequencer};
use fencepost_testing::{
    nodes::Cluster, running::PATIENCE, stacks::Application, waiting::eventually,
};

use super::{
    database::Database,
    groups::{commits, issued_by, lacks_the_required_fence, with_group},
    scenario::fence,
};

pub(super) const FENCED_HELD: &str = "fenced\theld";

/// The default name of a cluster.
pub(super) const ISSUER: &str = "fencepost";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Shared,
    Exclusive,
}

impl Side {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Shared => "shared",
            Self::Exclusive => "exclusive",
        }
    }

    pub(super) fn other(self) -> Self {
        match self {
            Self::Shared => Self::Exclusive,
            Self::Exclusive => Self::Shared,
        }
    }

    /// The command that holds this side.
    pub(super) fn hold(self, name: &str, ttl_ms: u64) -> String {
        format!("hold\t{}\t{name}\t{ttl_ms}\t20000", self.as_str())
    }
}

/// Reads the cluster's grants, independently of the applications.
pub(super) struct Observer(Client);

impl Observer {
    pub(super) fn new(cluster: &Cluster) -> Self {
        let endpoints = cluster.endpoints();
        Self(Client::connect(endpoints.split(','), Options::default()).unwrap())
    }

    /// The grants of one side, from a linearizable read.
    pub(super) async fn grants(&self, name: &str, side: Side) -> Vec<LiveGrant> {
        let prefix = format!("{name}/{}", side.as_str());
        let list = async || Box::pin(self.0.list(&prefix, 100, None)).await.ok();
        let page = eventually("the cluster lists its grants", PATIENCE, list).await;
        assert!(page.next.is_none());
        page.grants
    }
}

/// Holds a side, and returns the fences that the guard must present for it, sorted.
async fn hold(
    app: &mut Application,
    observer: &Observer,
    name: &str,
    side: Side,
) -> Vec<Sequencer> {
    let response = app.run(&side.hold(name, 60_000)).await;
    let token: u64 = response.unwrap().parse().unwrap();
    let grants = observer.grants(name, side).await;
    let grant = grants.iter().find(|it| it.token.value().get() == token);
    let mut resources = vec![grant.expect("the token is granted").resource.to_string()];
    if side == Side::Exclusive {
        resources.extend((0..256).map(|slot| format!("{name}/shared/{slot}")));
    }
    resources.sort();
    let fences = resources.iter().map(|resource| fence(resource, token));
    fences.map(|fence| issued_by(ISSUER, fence)).collect()
}

/// Each side raises exactly its marks, in both forms. The database then refuses the previous holder of the other side.
pub(super) async fn both_sides(app: &mut Application, database: &Database, observer: &Observer) {
    let mut previous: Option<Vec<Sequencer>> = None;
    let block = vec![FENCED_HELD.to_owned()];
    let call = vec!["begin".to_owned(), "raise\theld".to_owned()];
    for opening in [block, call] {
        for side in [Side::Shared, Side::Exclusive] {
            let fences = hold(app, observer, "catalog", side).await;
            commits(app, database, &opening, &fences).await;
            app.all(&["release"]).await;
            if let Some(earlier) = previous.replace(fences) {
                app.refuses(&with_group("fenced", &earlier), "stale").await;
            }
        }
    }
}

/// The library's own value is refused if a later holder has raised only the last of its marks.
pub(super) async fn overtaken(app: &mut Application, database: &Database, observer: &Observer) {
    for side in [Side::Shared, Side::Exclusive] {
        let name = format!("overtaken-{}", side.as_str());
        let last = hold(app, observer, &name, side).await.pop().unwrap();
        let later = issued_by(ISSUER, fence(last.resource.as_str(), last.token.get() + 1));
        assert!(database.fenced(&later, async |_| None).await.is_some());
        let before = database.marks().await;
        app.refuses(FENCED_HELD, "stale").await;
        assert!(database.marks().await == before, "a mark has moved");
        app.all(&["release"]).await;
    }
}

/// The tables require the first and the last of the 257 marks, so only an exclusive holder can write to both.
pub(super) async fn with_a_required_fence(
    app: &mut Application,
    database: &Database,
    observer: &Observer,
) {
    database
        .require_fence("required/exclusive", "required/shared/99")
        .await;
    let fences = hold(app, observer, "required", Side::Exclusive).await;
    // The marks are new at first, and exist later.
    for _ in 0..2 {
        commits(app, database, &[FENCED_HELD.to_owned()], &fences).await;
    }
    app.all(&["release"]).await;
    hold(app, observer, "required", Side::Shared).await;
    lacks_the_required_fence(app, database, FENCED_HELD).await;
    app.all(&["release"]).await;
}
