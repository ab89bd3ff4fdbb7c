//! A client process: the same test binary, with a configuration in its environment.
//!
//! Its loop acquires the lock, reads both registers, checks the lease, writes both registers and releases the lock.
//! Like many careful programs, it checks its lease before it writes. It cannot know what happens between the check
//! and the write.

use std::{
    io::{self, Write as _},
    thread,
    time::Duration,
};

use fencepost::{Client, HeldLock, Options};
use fencepost_core::{
    grant::Ttl,
    resource::{Holder, ResourceName},
};
use tokio::sync::mpsc;

use crate::{
    number_set::NumberSet,
    protocol::{ClientCommand, ClientConfig, ClientMessage, Update},
    registers::{GuardedRead, LEDGER, Registers},
};

/// The environment variable with the configuration of a client process.
pub(crate) const CONFIG_VARIABLE: &str = "FENCEPOST_EXPERIMENT_ROLE";
/// Prefix of the lines for the harness. The test binary also prints other lines.
pub(crate) const MESSAGE_PREFIX: &str = "experiment-client ";

/// The maximum wait for the lock. Longer than the pause of another holder.
const WAIT: Duration = Duration::from_secs(60);

pub(crate) fn config() -> Option<ClientConfig> {
    let config = std::env::var(CONFIG_VARIABLE).ok()?;
    Some(serde_json::from_str(&config).unwrap())
}

/// Runs the client until the harness tells it to exit.
pub(crate) fn run(config: &ClientConfig) {
    exit_with_parent(config.parent_pid);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let mut client = ExperimentClient::new(config).await;
        while client.run_turn().await {}
    });
}

/// Makes the kernel kill this process when the harness exits, even if this process is stopped.
fn exit_with_parent(parent_pid: i32) {
    use rustix::process::{Signal, getppid, set_parent_process_death_signal};
    set_parent_process_death_signal(Some(Signal::KILL)).unwrap();
    let parent = getppid().map(|pid| pid.as_raw_nonzero().get());
    assert_eq!(parent, Some(parent_pid), "the harness has already exited");
}

struct ExperimentClient<'r> {
    config: &'r ClientConfig,
    client: Client,
    resource: ResourceName,
    holder: Holder,
    ttl: Ttl,
    registers: Registers,
    commands: mpsc::UnboundedReceiver<ClientCommand>,
    pause_next: bool,
    number: u64,
}

impl<'r> ExperimentClient<'r> {
    async fn new(config: &'r ClientConfig) -> Self {
        let client = Client::connect(&config.endpoints, Options::default()).unwrap();
        Self {
            config,
            client,
            resource: ResourceName::new(LEDGER).unwrap(),
            holder: Holder::new(format!("client-{}", config.number)).unwrap(),
            ttl: Ttl::from_ms(config.ttl_ms).unwrap(),
            registers: Registers::open(&config.database).await,
            commands: commands(),
            pause_next: false,
            number: config.number,
        }
    }

    /// Executes pending commands and one critical section. Returns false if the client must exit.
    async fn run_turn(&mut self) -> bool {
        loop {
            match self.commands.try_recv() {
                Ok(ClientCommand::Pause) => self.pause_next = true,
                Ok(ClientCommand::Continue) | Err(mpsc::error::TryRecvError::Empty) => break,
                Ok(ClientCommand::Exit) | Err(mpsc::error::TryRecvError::Disconnected) => {
                    return false;
                }
            }
        }
        let hold = self.client.hold(&self.resource).take_over(&self.holder);
        match hold.ttl(self.ttl).wait(WAIT).await {
            Ok(held) => self.critical_section(held).await,
            Err(error) => send_no_update(&error.to_string()),
        }
        true
    }

    async fn critical_section(&mut self, held: HeldLock) {
        let sequencer = held.sequencer().clone();
        let number = self.number;
        self.number += self.config.clients;

        let fenced = self
            .registers
            .read_fenced(&sequencer, self.holder.as_str())
            .await;
        let unfenced = self.registers.read_unfenced().await;
        if let Err(lost) = held.check() {
            send_no_update(&lost.to_string());
            return;
        }
        let token = sequencer.token.get();
        if std::mem::take(&mut self.pause_next) {
            send(&ClientMessage::Paused { token });
            self.wait_for_continue().await;
        }
        let fenced = match fenced {
            GuardedRead::Failed(outcome) => outcome,
            GuardedRead::Value(members) => {
                let members = members.with(number);
                self.registers.write_fenced(&sequencer, &members).await
            }
        };
        let unfenced = match unfenced.map(|members: NumberSet| members.with(number)) {
            Err(outcome) => outcome,
            Ok(members) => self.registers.write_unfenced(&sequencer, &members).await,
        };
        send(&ClientMessage::Update(Update {
            number,
            token,
            fenced,
            unfenced,
        }));
        // Fails if the lease has ended. If the release is lost, the lease expires.
        let _ = held.release().await;
    }

    async fn wait_for_continue(&mut self) {
        // Without the harness, there are no more commands. Then the process exits soon.
        while !matches!(
            self.commands.recv().await,
            Some(ClientCommand::Continue) | None
        ) {}
    }
}

/// Reads commands from standard input. A separate thread does it, because reading can block forever.
fn commands() -> mpsc::UnboundedReceiver<ClientCommand> {
    let (sender, commands) = mpsc::unbounded_channel();
    thread::spawn(move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            let command = serde_json::from_str(&line).unwrap();
            if sender.send(command).is_err() {
                return;
            }
        }
    });
    commands
}

fn send_no_update(reason: &str) {
    send(&ClientMessage::NoUpdate {
        reason: reason.into(),
    });
}

fn send(message: &ClientMessage) {
    let message = serde_json::to_string(message).unwrap();
    let mut out = io::stdout().lock();
    // Start a new line, because the test binary may have printed an incomplete one.
    writeln!(out, "\n{MESSAGE_PREFIX}{message}").unwrap();
    out.flush().unwrap();
}
