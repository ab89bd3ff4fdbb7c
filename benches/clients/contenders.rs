//! What is compared: the ways to take a lock in each language, and the cases in which they are measured.

use std::{env, fmt, process::Command, time::Duration};

use clap::ValueEnum;
use fencepost_testing::binary::client_program;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Language {
    Rust,
    Go,
    Java,
    Typescript,
    Python,
}

impl Language {
    pub(crate) const ALL: [Self; 5] = [
        Self::Rust,
        Self::Go,
        Self::Java,
        Self::Typescript,
        Self::Python,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Rust => "Rust",
            Self::Go => "Go",
            Self::Java => "Java",
            Self::Typescript => "TypeScript",
            Self::Python => "Python",
        }
    }

    /// The lock library that users of this language would otherwise pick.
    fn usual_library(self) -> UsualLibrary {
        let (name, program, system) = match self {
            Self::Rust => ("etcd-client", "etcd-lock", System::Etcd),
            Self::Go => ("etcd's concurrency", "etcd-lock", System::Etcd),
            Self::Java => ("Curator", "curator-lock", System::ZooKeeper),
            Self::Typescript => ("etcd3", "etcd3-lock", System::Etcd),
            Self::Python => ("kazoo", "kazoo-lock", System::ZooKeeper),
        };
        UsualLibrary {
            name,
            program,
            system,
        }
    }

    /// Its contenders, in the order of their turns: those whose ratio matters are close together.
    pub(crate) fn contenders(self) -> impl Iterator<Item = Contender> {
        use Api::{Asyncio, Client, SingleCalls, Usual};
        let apis: &[Api] = match self {
            Self::Python => &[Client, Usual, Asyncio],
            _ => &[Usual, Client, SingleCalls],
        };
        apis.iter().map(move |api| self.with(*api))
    }

    pub(crate) fn with(self, api: Api) -> Contender {
        let language = self;
        Contender { language, api }
    }
}

struct UsualLibrary {
    name: &'static str,
    program: &'static str,
    system: System,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum System {
    Fencepost,
    Etcd,
    ZooKeeper,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Api {
    /// Our client; in Python with threads.
    Client,
    /// Our Python client with asyncio.
    Asyncio,
    /// The usual library of the language.
    Usual,
    /// Our client with `FENCEPOST_SINGLE_CALLS`.
    SingleCalls,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Contender {
    pub(crate) language: Language,
    pub(crate) api: Api,
}

impl Contender {
    /// Whether this is one of our clients with its default settings.
    pub(crate) fn is_client(self) -> bool {
        matches!(self.api, Api::Client | Api::Asyncio)
    }

    /// Its name among those of its language.
    pub(crate) fn name(self) -> &'static str {
        match self.api {
            Api::Client if self.language == Language::Python => "fencepost, threads",
            Api::Client => "fencepost",
            Api::Asyncio => "fencepost, asyncio",
            Api::Usual => self.language.usual_library().name,
            Api::SingleCalls => "fencepost, single calls",
        }
    }

    pub(crate) fn system(self) -> System {
        match self.api {
            Api::Usual => self.language.usual_library().system,
            _ => System::Fencepost,
        }
    }

    /// Whether this only shows developers what limits a client.
    pub(crate) fn is_variant(self) -> bool {
        !self.is_client() && self.api != Api::Usual
    }

    pub(crate) fn supports(self, case: Case) -> bool {
        // The drivers of the other languages take no TTL in the command `cycle`.
        if case.ttl().is_some() && self.language != Language::Java {
            return false;
        }
        match self.api {
            // The lock of etcd3 cannot wait.
            Api::Usual => (self.language, case) != (Language::Typescript, Case::HandOvers),
            Api::Client | Api::Asyncio => true,
            Api::SingleCalls => matches!(case, Case::ManyHolders | Case::HandOvers),
        }
    }

    /// The program that runs the command `cycle`.
    pub(crate) fn cycle_program(self) -> Command {
        self.program(match (self.api, self.language) {
            (Api::Usual, language) => language.usual_library().program,
            (_, Language::Java) => "fencepost-lock",
            _ => "driver",
        })
    }

    pub(crate) fn program(self, name: &str) -> Command {
        let mut command = client_program(&self.language.name().to_lowercase(), name);
        // Replaces the flags by which the Java programs start quickly and run slowly.
        let java_options = env::var_os("JAVA_OPTS").unwrap_or("-server".into());
        command.env("JAVA_OPTS", java_options);
        match self.api {
            Api::Asyncio => command.arg("--async"),
            Api::SingleCalls => command.env("FENCEPOST_SINGLE_CALLS", "1"),
            Api::Client | Api::Usual => &mut command,
        };
        command
    }
}

impl fmt::Display for Contender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.language.name(), self.name())
    }
}

/// Holders acquire and release a lock in a loop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Case {
    /// One holder
    OneHolder,
    /// Many holders with a lock each, in one process
    ManyHolders,
    /// Processes with one holder each. Java has separate clients in one process instead
    Processes,
    /// Holders of one process wait for the same lock
    HandOvers,
    /// The same with a TTL of 2 s, only in Java. Curator has no TTL, and repeats its case
    ShortTtlHandOvers,
}

impl Case {
    /// The cases that every language has.
    pub(crate) const ALL: [Self; 4] = [
        Self::OneHolder,
        Self::ManyHolders,
        Self::Processes,
        Self::HandOvers,
    ];

    /// The holders of all processes.
    pub(crate) fn holders(self) -> usize {
        match self {
            Self::OneHolder => 1,
            Self::ManyHolders => 64,
            // Each process of Node.js has to compile its code during the warm-up.
            Self::Processes => 8,
            Self::HandOvers | Self::ShortTtlHandOvers => 16,
        }
    }

    /// Whether all holders wait for the same lock.
    pub(crate) fn is_shared(self) -> bool {
        matches!(self, Self::HandOvers | Self::ShortTtlHandOvers)
    }

    /// The TTL, unless it is the client's default.
    pub(crate) fn ttl(self) -> Option<Duration> {
        (self == Self::ShortTtlHandOvers).then_some(Duration::from_secs(2))
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self {
            Self::OneHolder => "holder",
            Self::ManyHolders => "holders",
            Self::Processes => "processes",
            Self::HandOvers => "holders, one lock",
            Self::ShortTtlHandOvers => "holders, one lock, TTL of 2 s",
        };
        write!(f, "{} {what}", self.holders())
    }
}
