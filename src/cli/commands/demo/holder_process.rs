//! Controls the holder's process: write requests, replies, and the signals that pause and resume it.

use std::{
    fs::File,
    path::Path,
    process::Stdio,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use fencepost::BootInstant;
use fencepost_core::token::TokenValue;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use serde_json::Value;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    process::{Child, ChildStdin, ChildStdout},
    sync::mpsc,
};

use super::{child, holder};
use crate::output::exit::{Failure, UNEXPECTED};

const REPLY_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug, PartialEq, Eq)]
pub(super) enum HolderReply {
    Granted(TokenValue),
    Written,
    Stale {
        presented: TokenValue,
        required: TokenValue,
    },
    Failed(String),
}

/// The holder's process. Dropping it kills the process.
pub(super) struct HolderProcess {
    process: Child,
    pid: Pid,
    stdin: ChildStdin,
    replies: mpsc::Receiver<HolderReply>,
    /// The last deadline that the holder reported, in microseconds since the machine started.
    safe_until_us: Arc<AtomicU64>,
}

impl HolderProcess {
    /// Starts the process. Its standard error goes to a file in `directory`.
    pub(super) fn start(args: &holder::Args, directory: &Path) -> Result<Self, Failure> {
        let start_failed = || Failure::new(UNEXPECTED, "cannot start the holder's process");
        let stderr = File::create(directory.join("holder.log"))?;
        let mut process = child::command(&args.to_arguments())?
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(stderr)
            .spawn()?;
        let pid = process.id().and_then(|id| i32::try_from(id).ok());
        let pid = pid.and_then(Pid::from_raw).ok_or_else(start_failed)?;
        let stdin = process.stdin.take().ok_or_else(start_failed)?;
        let stdout = process.stdout.take().ok_or_else(start_failed)?;
        let safe_until_us = Arc::new(AtomicU64::new(0));
        let (sender, replies) = mpsc::channel(16);
        tokio::spawn(read_replies(stdout, sender, Arc::clone(&safe_until_us)));
        Ok(Self {
            process,
            pid,
            stdin,
            replies,
            safe_until_us,
        })
    }

    pub(super) fn pid(&self) -> i32 {
        self.pid.as_raw_nonzero().get()
    }

    /// The end of the holder's lease, as last reported.
    pub(super) fn safe_until(&self) -> BootInstant {
        let since_boot = Duration::from_micros(self.safe_until_us.load(Ordering::SeqCst));
        BootInstant::from_boot(since_boot)
    }

    /// Requests a write. A paused process reads the request when it resumes.
    pub(super) async fn request_write(&mut self, text: &str) -> std::io::Result<()> {
        self.stdin.write_all(format!("{text}\n").as_bytes()).await?;
        self.stdin.flush().await
    }

    pub(super) async fn next_reply(&mut self) -> Result<HolderReply, Failure> {
        match tokio::time::timeout(REPLY_TIMEOUT, self.replies.recv()).await {
            Ok(Some(reply)) => Ok(reply),
            Ok(None) => Err(Failure::new(
                UNEXPECTED,
                "the holder's process ended unexpectedly",
            )),
            Err(_) => {
                let waited = REPLY_TIMEOUT.as_secs();
                let message = format!("the holder did not answer within {waited} s");
                Err(Failure::new(UNEXPECTED, message))
            }
        }
    }

    /// Pauses the process with SIGSTOP and waits until it has stopped.
    pub(super) async fn pause(&self) -> Result<(), Failure> {
        let failed =
            |error: rustix::io::Errno| Failure::new(UNEXPECTED, format_args!("SIGSTOP: {error}"));
        kill_process(self.pid, Signal::STOP).map_err(failed)?;
        let stopped = async {
            let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
            while waitid(WaitId::Pid(self.pid), options)?.is_none() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            Ok(())
        };
        match tokio::time::timeout(REPLY_TIMEOUT, stopped).await {
            Ok(stopped) => stopped.map_err(failed),
            Err(_) => Err(Failure::new(
                UNEXPECTED,
                "the holder's process did not stop",
            )),
        }
    }

    pub(super) fn resume(&self) -> Result<(), Failure> {
        kill_process(self.pid, Signal::CONT)
            .map_err(|error| Failure::new(UNEXPECTED, format_args!("SIGCONT: {error}")))
    }

    pub(super) async fn kill(mut self) -> std::io::Result<()> {
        self.process.kill().await
    }
}

async fn read_replies(
    stdout: ChildStdout,
    replies: mpsc::Sender<HolderReply>,
    safe_until_us: Arc<AtomicU64>,
) {
    let mut lines = BufReader::new(stdout).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        let value: Value = serde_json::from_str(&line).unwrap_or_default();
        if let Some(until) = value["safe_until_us"].as_u64() {
            safe_until_us.store(until, Ordering::SeqCst);
            continue;
        }
        if replies.send(parse_reply(&value, &line)).await.is_err() {
            return;
        }
    }
}

fn parse_reply(value: &Value, line: &str) -> HolderReply {
    let token = |value: &Value| value.as_str().and_then(|text| text.parse().ok());
    let stale = &value["stale"];
    if let Some(granted) = token(&value["granted"]) {
        return HolderReply::Granted(granted);
    }
    if let (Some(presented), Some(required)) =
        (token(&stale["presented"]), token(&stale["required"]))
    {
        return HolderReply::Stale {
            presented,
            required,
        };
    }
    if value["written"] == true {
        return HolderReply::Written;
    }
    HolderReply::Failed(value["failed"].as_str().unwrap_or(line).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_line(line: &str) -> HolderReply {
        parse_reply(&serde_json::from_str(line).unwrap_or_default(), line)
    }

    #[test]
    fn unknown_replies_are_failures() {
        let token = |value| TokenValue::new(value).unwrap();
        assert_eq!(
            parse_line(r#"{"granted":"7"}"#),
            HolderReply::Granted(token(7))
        );
        assert_eq!(parse_line(r#"{"written":true}"#), HolderReply::Written);
        let stale = HolderReply::Stale {
            presented: token(7),
            required: token(9),
        };
        assert_eq!(
            parse_line(r#"{"stale":{"presented":"7","required":"9"}}"#),
            stale
        );
        for invalid in [
            "",
            "{}",
            "noise",
            r#"{"failed":"disk"}"#,
            r#"{"stale":{}}"#,
            r#"{"granted":"0"}"#,
        ] {
            assert!(
                matches!(parse_line(invalid), HolderReply::Failed(_)),
                "{invalid}"
            );
        }
    }
}
