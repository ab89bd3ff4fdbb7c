//! Tests of the `fencepost` binary: its output and its exit codes.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests read clocks for timeouts, and fail by a panic"
)]

mod access_file;
mod bench;
mod callers;
mod cert;
mod cert_commands;
mod client_commands;
mod cluster_setup;
mod commands;
mod completions_and_man;
mod conditions;
mod credential_warnings;
mod dev_listen;
mod failures;
mod fake_cluster;
mod follow_members;
mod forming;
mod gitignore;
mod guard_login;
mod guard_redis;
mod guard_register;
mod guard_sql;
mod guard_write;
mod guarded_file;
mod health;
mod help;
mod history;
mod hold;
mod hold_frozen;
mod hold_nested;
mod hold_processes;
mod hold_remaining;
mod holding;
mod input_files;
mod inspect;
mod known_cluster;
mod membership;
mod misplaced_secrets;
mod output;
mod queue;
mod ready;
mod recorded_sql;
mod revoke;
mod sample_configs;
mod secured_node;
mod security_warnings;
mod shared_locks;
mod single_calls;
mod slewed_clock;
mod tickets;
mod typed_input;
mod unknown_outcome;
mod unoptimized;
#[cfg(target_os = "linux")] // macOS has no /dev/full.
mod unwritable_output;
mod usage;
mod watch;

use commands::*;
