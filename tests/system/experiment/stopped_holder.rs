//! The experiment: several clients update the registers. Every few seconds, one of them is stopped between reading and
//! writing, until others have written.

use std::time::{Duration, Instant};

use fencepost_testing::{databases, nodes::Cluster, waiting::TIMEOUT};
use tokio::sync::mpsc::{self, UnboundedReceiver};

use crate::{
    client,
    process::ClientProcess,
    protocol::{ClientCommand, ClientConfig, ClientMessage, Outcome},
    registers::{ISSUER, Registers},
    report::{RegisterResult, Report, Verdict},
    settings::Settings,
    tally::{Tally, Updates},
};

const TEST: &str =
    "stopped_holder::late_writes_of_a_stopped_holder_are_refused_and_no_update_is_lost";

/// How often the harness checks that its clients are running.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The test. Each client process runs the same function, with a configuration in its environment.
#[test]
#[ignore = "takes 45 s; `.ci/run paused_holders` runs it"]
fn late_writes_of_a_stopped_holder_are_refused_and_no_update_is_lost() {
    if let Some(config) = client::config() {
        return client::run(&config);
    }
    let postgres = databases::postgres();
    // A single thread, because the kernel kills the clients when the thread that started them exits.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let report = runtime.block_on(async {
        let database = postgres.fresh("experiment").await;
        run(Settings::from_environment(), database).await
    });
    println!("{report}");
    assert_eq!(report.verdict(), Verdict::Valid, "\n{report}");
}

async fn run(settings: Settings, database: String) -> Report {
    let registers = Registers::create(&database).await;
    let mut cluster = Cluster::new(3).await;
    cluster.set_flag("issuer", ISSUER);
    cluster.start_and_wait().await;

    let mut experiment = Experiment::start(settings, &cluster, &database);
    experiment.run().await;
    let mut report = experiment.finish().await;
    let (fenced, unfenced) = registers.values().await;
    let result = async |name: &str, updates: &Updates, value| RegisterResult {
        acknowledged: updates.acknowledged.len() as u64,
        lost: updates.lost(value),
        refused: updates.refused.len() as u64,
        applied_after_refusal: updates.applied_after_refusal(value),
        unknown: updates.unknown.len() as u64,
        unexplained: updates.unexplained(value),
        token_regressions: registers.token_regressions(name).await,
    };
    report.fenced = result("fenced", &experiment.tally.fenced, &fenced).await;
    report.unfenced = result("unfenced", &experiment.tally.unfenced, &unfenced).await;
    report
}

struct Experiment {
    settings: Settings,
    clients: Vec<ClientProcess>,
    messages: UnboundedReceiver<(u64, ClientMessage)>,
    tally: Tally,
    started_at: Instant,
    stops: u64,
    paused_time: Duration,
    stopped_and_refused: u64,
}

impl Experiment {
    fn start(settings: Settings, cluster: &Cluster, database: &str) -> Self {
        let (sender, messages) = mpsc::unbounded_channel();
        let parent_pid = std::process::id().cast_signed();
        let endpoints: Vec<String> = cluster.endpoints().split(',').map(str::to_owned).collect();
        let spawn = |number| {
            let config = ClientConfig {
                number,
                clients: settings.clients,
                ttl_ms: u64::try_from(settings.ttl.as_millis()).unwrap(),
                endpoints: endpoints.clone(),
                database: database.to_owned(),
                parent_pid,
            };
            ClientProcess::spawn(TEST, &config, sender.clone())
        };
        Self {
            clients: (0..settings.clients).map(spawn).collect(),
            settings,
            messages,
            tally: Tally::default(),
            started_at: Instant::now(),
            stops: 0,
            paused_time: Duration::ZERO,
            stopped_and_refused: 0,
        }
    }

    async fn run(&mut self) {
        let mut next = self.started_at + self.settings.stop_every;
        let mut turn = 0;
        while !self.is_finished() {
            let is_time = |_: &Tally, _: Option<&(u64, ClientMessage)>| {
                (Instant::now() >= next).then_some(())
            };
            self.wait_for("the next stop", self.settings.max_duration, is_time)
                .await;
            self.stop_a_holder(turn % self.settings.clients).await;
            turn += 1;
            next = Instant::now().max(next + self.settings.stop_every);
        }
    }

    /// Returns whether the run has reached its minimum numbers or its maximum duration.
    fn is_finished(&self) -> bool {
        let duration = self.started_at.elapsed();
        let counted = self.tally.fenced.acknowledged.len() as u64 >= self.settings.min_updates
            && self.stops >= self.settings.min_stops;
        duration >= self.settings.min_duration
            && (counted || duration >= self.settings.max_duration)
    }

    /// Stops a client after it has checked its lease and before it writes, until others have written.
    async fn stop_a_holder(&mut self, client: u64) {
        let index = usize::try_from(client).unwrap();
        self.clients[index].send(ClientCommand::Pause);
        let is_paused = |_: &Tally, message: Option<&(u64, ClientMessage)>| match message {
            Some((sender, ClientMessage::Paused { token })) if *sender == client => Some(*token),
            _ => None,
        };
        let token = self.wait_for("the client pauses", TIMEOUT, is_paused).await;
        self.clients[index].process.pause_and_wait();
        let stopped = Instant::now();
        // The client reads this command when it resumes, and then writes.
        self.clients[index].send(ClientCommand::Continue);
        let min_updates = self.settings.updates_per_stop;
        let others_wrote = |tally: &Tally, _: Option<&(u64, ClientMessage)>| {
            (tally.written_after(client, token) >= min_updates).then_some(())
        };
        let timeout = TIMEOUT + self.settings.ttl;
        self.wait_for("other clients write", timeout, others_wrote)
            .await;
        self.clients[index].process.resume();
        self.paused_time += stopped.elapsed();
        let wrote = |_: &Tally, message: Option<&(u64, ClientMessage)>| match message {
            Some((sender, ClientMessage::Update(update))) if *sender == client => {
                Some(update.fenced.clone())
            }
            _ => None,
        };
        let outcome = self
            .wait_for("the stopped client writes", TIMEOUT, wrote)
            .await;
        // An unknown outcome says nothing about the guard, so this stop does not count.
        self.stops += u64::from(!matches!(outcome, Outcome::Unknown { .. }));
        self.stopped_and_refused += u64::from(matches!(outcome, Outcome::Stale { .. }));
    }

    /// Processes messages until `check` returns a value. `check` gets the tally and the latest message.
    async fn wait_for<T>(
        &mut self,
        what: &str,
        within: Duration,
        mut check: impl FnMut(&Tally, Option<&(u64, ClientMessage)>) -> Option<T>,
    ) -> T {
        let deadline = Instant::now() + within;
        loop {
            let received = tokio::time::timeout(POLL_INTERVAL, self.messages.recv()).await;
            let received = received
                .ok()
                .map(|message| message.expect("the clients are running"));
            match &received {
                Some((client, message)) => self.tally.record(*client, message),
                None => self
                    .clients
                    .iter_mut()
                    .for_each(ClientProcess::assert_alive),
            }
            if let Some(value) = check(&self.tally, received.as_ref()) {
                return value;
            }
            assert!(
                Instant::now() < deadline,
                "timed out after {within:?}: {what}"
            );
        }
    }

    /// Stops all clients after their current critical section and processes their remaining messages.
    async fn finish(&mut self) -> Report {
        let duration = self.started_at.elapsed();
        for client in &mut self.clients {
            client.send(ClientCommand::Exit);
        }
        for client in self.clients.drain(..) {
            client.wait_for_exit(TIMEOUT + self.settings.ttl).await;
        }
        // The reading threads end when the clients close their output. They then drop their senders.
        let remaining = async {
            while let Some((client, message)) = self.messages.recv().await {
                self.tally.record(client, &message);
            }
        };
        let received = tokio::time::timeout(TIMEOUT, remaining).await;
        received.expect("the clients close their output");
        for reason in &self.tally.turns_without_update {
            println!("no update: {reason}");
        }
        Report {
            duration,
            clients: self.settings.clients,
            ttl: self.settings.ttl,
            stops: self.stops,
            paused_time: self.paused_time,
            stopped_and_refused: self.stopped_and_refused,
            turns_without_update: self.tally.turns_without_update.len() as u64,
            min_updates: self.settings.min_updates,
            min_stops: self.settings.min_stops,
            ..Report::default()
        }
    }
}
