//! Runs the steps of one case, with new nodes and a new client.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, process,
    time::{Duration, Instant},
};

use futures_util::FutureExt as _;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::{
    driver::Driver,
    load::CpuWaits,
    nodes::{Call, Nodes},
    script::{Answer, Case, Message, Step},
    term::{Term, Variables},
};

/// Concurrent calls and events come in any order, so each may wait this long for its step.
const EARLY_MAX: Duration = Duration::from_secs(3);

/// After a delay of about this length, a correct client may stop waiting for the first `Status` of a node.
const DELAY: Duration = Duration::from_millis(150);

/// A machine is busy if it keeps the runner or the driver from running for this long.
const STALL: Duration = Duration::from_millis(50);

const POLL_PAUSE: Duration = Duration::from_millis(20);

/// The default of the scripts, which is long enough that no lease is renewed.
const TTL_MS: u64 = 600_000;

pub(crate) struct Failure {
    /// The file, the line, and what came instead.
    pub(crate) summary: String,
    /// Whether a busy machine can be the cause, because the trial had both a [`STALL`] and a [`DELAY`].
    pub(crate) was_machine_busy: bool,
    transcript: Vec<String>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.summary)?;
        let last = &self.transcript[self.transcript.len().saturating_sub(40)..];
        last.iter().try_for_each(|line| writeln!(f, "  {line}"))
    }
}

#[derive(PartialEq)]
enum ClientState {
    Missing,
    Open,
    Closing,
    Closed,
}

pub(crate) struct Trial<'a> {
    driver: &'a mut Driver,
    nodes: Nodes,
    /// The bound of each step.
    patience: Duration,
    variables: Variables,
    /// The calls and events that no step has taken yet.
    calls: Vec<Call>,
    events: Vec<(Instant, Value)>,
    kept: BTreeMap<String, Call>,
    /// The last one that matches a call answers it.
    standing: Vec<(Message, Answer)>,
    /// All calls and log lines, for `count`.
    history: Vec<(String, Value)>,
    /// The holds and followers that have not ended, by id, and whether their work has begun.
    running: BTreeMap<String, bool>,
    /// The holds that the script has begun to end.
    ending: BTreeSet<String>,
    client: ClientState,
    /// The start of `after_ms`.
    mark: Instant,
    transcript: Vec<(Instant, String)>,
    cpu_waits: CpuWaits,
    /// Whether a timer of the runner was late by a [`STALL`]. This also shows a pause of the whole machine.
    was_timer_late: bool,
}

impl<'a> Trial<'a> {
    pub(crate) async fn run(
        driver: &'a mut Driver,
        case: &Case,
        patience: Duration,
    ) -> Result<(), Failure> {
        driver.cases += 1;
        let (nodes, language) = (Nodes::start(case).await, driver.language.name);
        let mut trial = Self {
            cpu_waits: CpuWaits::read(&[process::id(), driver.process_id()]),
            was_timer_late: false,
            driver,
            variables: nodes.variables(),
            nodes,
            patience,
            calls: Vec::new(),
            events: Vec::new(),
            kept: BTreeMap::new(),
            standing: Vec::new(),
            history: Vec::new(),
            running: BTreeMap::new(),
            ending: BTreeSet::new(),
            client: ClientState::Missing,
            mark: Instant::now(),
            transcript: Vec::new(),
        };
        let mut lines = case.lines.iter();
        while let Some(line) = lines.find(|line| line.languages.contains(&language)) {
            if let Err(problem) = trial.step(&line.step).await {
                let (file, text) = (&case.file, shorten(&line.text));
                return Err(trial.failure(format!("{file}:{}: `{text}`: {problem}", line.number)));
            }
        }
        let last = case.lines.last().map_or(0, |line| line.number);
        let result = trial.finish().await;
        result.map_err(|problem| {
            trial.failure(format!("{}:{last}: at the end, {problem}", case.file))
        })
    }

    async fn step(&mut self, step: &Step) -> Result<(), String> {
        if self.client == ClientState::Missing && matches!(step, Step::Send(_) | Step::Poll(..)) {
            self.connect(json!({})).await?;
        }
        match step {
            Step::Connect(fields) => self.connect(fields.value(&self.variables)?).await?,
            Step::Send(command) => self.send(command)?,
            Step::Expect(expected) => {
                let event = self.take_event(expected).await?;
                let variables = matches(expected, &event["event"], &event, &self.variables);
                self.variables
                    .extend(variables.ok_or_else(|| format!("instead came {event}"))?);
            }
            Step::Poll(command, expected) => self.poll(command, expected).await?,
            Step::Call(expected, answer) => {
                let call = self.take_call(expected).await?;
                self.mark = Instant::now();
                self.answer(&call, answer)?;
            }
            Step::Keep(name, expected) => {
                let call = self.take_call(expected).await?;
                self.kept.insert(name.clone(), call);
            }
            Step::AnswerKept(name, answer) => {
                let call = self.kept.remove(name).ok_or("no call has this name")?;
                self.mark = Instant::now();
                self.answer(&call, answer)?;
                self.kept.insert(name.clone(), call);
            }
            Step::Cancelled(name) => {
                let call = self.kept.remove(name).ok_or("no call has this name")?;
                self.wait(|_| call.cancelled().now_or_never()).await?;
            }
            Step::Always(pattern, answer) => self.standing.push((pattern.clone(), answer.clone())),
            Step::NoLonger(method) => {
                self.standing
                    .retain(|(it, _)| !it.name.accepts(method.as_str()));
            }
            Step::Count(expected, pattern) => self.count(expected, pattern).await?,
            Step::Configure(nodes, fields) => {
                self.nodes.configure(nodes, &fields.value(&self.variables)?);
            }
            Step::Stop(node) => self.nodes.stop(*node),
            Step::Quiet(duration) => {
                self.pause(*duration).await?;
                self.refuse_unexpected(Duration::ZERO)?;
            }
        }
        Ok(())
    }

    async fn connect(&mut self, mut fields: Value) -> Result<(), String> {
        let default = vec![self.variables["node1"].clone()];
        let endpoints = fields["endpoints"].as_array().unwrap_or(&default);
        let endpoints: Vec<_> = endpoints.iter().filter_map(Value::as_str).collect();
        fields["endpoints"] = endpoints.join(",").into();
        fields["id"] = "listener".into();
        let is_first = self.client == ClientState::Missing;
        self.client = ClientState::Open;
        self.command("connect", fields);
        let take = |it: &mut Self| it.events.pop_if(|it| it.1["event"] == "connected");
        self.wait(take).await?;
        if is_first {
            // The client of the previous case may have logged until now.
            self.history.retain(|(name, _)| name != "log");
        }
        Ok(())
    }

    /// Closes the client. If all holds have ended, it must make no further call, and the listener hears nothing more.
    async fn finish(&mut self) -> Result<(), String> {
        self.serve()?;
        self.refuse_unexpected(Duration::ZERO)?;
        let is_strict = self.running.is_empty();
        if !is_strict {
            let name = Term::Not(Term::Scalar(Value::Null).into());
            let any = || Term::Fields(Vec::new());
            let fields = any();
            self.standing = vec![(Message { name, fields }, Answer::Fields(any()))];
        }
        if self.client == ClientState::Open {
            self.client = ClientState::Closing;
            self.command("close", json!({"id": "end"}));
        }
        let is_closed = |it: &mut Self| (it.client == ClientState::Closed).then_some(());
        self.wait_unless(is_closed, |_| Ok(())).await?;
        if !is_strict {
            return Ok(());
        }
        self.refuse_unexpected(Duration::ZERO)?;
        let heard = self.events.iter().find(|(_, it)| it["event"] == "heard");
        heard.map_or(Ok(()), |(_, event)| Err(format!("instead came {event}")))
    }

    fn send(&mut self, command: &Message) -> Result<(), String> {
        let op = command.name.value(&self.variables)?;
        let op = op.as_str().unwrap_or_default();
        let mut fields = command.fields.value(&self.variables)?;
        let id = fields["id"].as_str().unwrap_or("it").to_owned();
        if op.starts_with("hold") || matches!(op, "elect" | "resume" | "follow") {
            self.running.insert(id.clone(), false);
            self.ending.remove(&id);
            if op != "follow" && fields["ttl_ms"].is_null() {
                fields["ttl_ms"] = TTL_MS.into();
            }
        }
        if op == "close" {
            self.client = ClientState::Closing;
        } else if matches!(op, "release" | "cancel" | "detach") {
            self.ending.insert(id.clone());
        }
        fields["id"] = id.into();
        self.command(op, fields);
        Ok(())
    }

    /// Ids differ between cases, so that a late event of an earlier client is not taken for one of this client.
    fn command(&mut self, op: &str, mut fields: Value) {
        self.mark = Instant::now();
        self.record(self.mark, format!("> {op} {}", describe(&fields)));
        let id = fields["id"].as_str().unwrap_or_default();
        fields["id"] = format!("{}/{id}", self.driver.cases).into();
        fields["op"] = op.into();
        self.driver.send(&fields);
    }

    /// Takes the next event of the expected id. It passes over notifications, unless it expects one.
    async fn take_event(&mut self, expected: &Message) -> Result<Value, String> {
        let is_named = |name: &str| expected.name.accepts(name);
        let usual_id = if is_named("heard") { "listener" } else { "it" };
        let id = expected.fields.scalar("id").unwrap_or(json!(usual_id));
        let wants_notification = is_named("lost") || is_named("running_out");
        let is_next =
            |event: &Value| event["id"] == id && is_notification(event) == wants_notification;
        let take = |it: &mut Self| it.events.extract_if(.., |it| is_next(&it.1)).next();
        let (at, mut event) = self.wait(take).await?;
        event["after_ms"] = json!(at.saturating_duration_since(self.mark).as_millis());
        let id = id.as_str().unwrap_or_default();
        match event["event"].as_str().unwrap_or_default() {
            "held" | "held_all" => drop(self.running.insert(id.to_owned(), true)),
            // This belongs to a command such as `detach`.
            "error" if self.running.get(id) == Some(&true) => {}
            "released" | "cancelled" | "not_acquired" | "refused" | "error" => {
                self.running.remove(id);
            }
            _ => {}
        }
        Ok(event)
    }

    async fn take_call(&mut self, expected: &Message) -> Result<Call, String> {
        self.wait(|trial| {
            let (index, variables) = trial.calls.iter().enumerate().find_map(|(index, call)| {
                let mut fields = call.fields.clone();
                let after = call.at.saturating_duration_since(trial.mark);
                fields["after_ms"] = json!(after.as_millis());
                let variables = matches(expected, &json!(call.method), &fields, &trial.variables);
                Some((index, variables?))
            })?;
            trial.variables.extend(variables);
            Some(trial.calls.remove(index))
        })
        .await
    }

    async fn poll(&mut self, command: &Message, expected: &Message) -> Result<(), String> {
        let start = Instant::now();
        loop {
            self.send(command)?;
            let event = self.take_event(expected).await?;
            if matches(expected, &event["event"], &event, &self.variables).is_some() {
                return Ok(());
            } else if start.elapsed() > self.patience {
                return Err(format!("instead came {event}"));
            }
            self.pause(POLL_PAUSE).await?;
        }
    }

    async fn count(&mut self, expected: &Term, pattern: &Message) -> Result<(), String> {
        let least = (0..1_000).find(|count: &usize| expected.accepts(*count));
        let least = least.ok_or("this is no count")?;
        let (mut seen, mut count) = (0, 0);
        let mut update = |trial: &Self| {
            let is_counted = |(name, fields): &&(String, Value)| {
                matches(pattern, &json!(name), fields, &trial.variables).is_some()
            };
            count += trial.history[seen..].iter().filter(is_counted).count();
            seen = trial.history.len();
            count
        };
        self.wait(|it| (update(it) >= least).then_some(())).await?;
        if !expected.accepts(u64::MAX) {
            // Further calls may be on their way. This answers none, because the next step may expect them.
            let end = Instant::now() + POLL_PAUSE;
            while Instant::now() < end || !self.nodes.calls.is_empty() {
                self.receive().await?;
            }
        }
        match update(self) {
            count if expected.accepts(count) => Ok(()),
            count => Err(format!("instead came {count}")),
        }
    }

    async fn pause(&mut self, duration: Duration) -> Result<(), String> {
        let end = Instant::now() + duration;
        self.wait(|_| (Instant::now() >= end).then_some(())).await?;
        self.serve()
    }

    async fn wait<T>(&mut self, find: impl FnMut(&mut Self) -> Option<T>) -> Result<T, String> {
        self.wait_unless(find, |trial| trial.refuse_unexpected(EARLY_MAX))
            .await
    }

    /// Receives calls and events until `find` has a result. It sees each call before the standing answers do.
    async fn wait_unless<T>(
        &mut self,
        mut find: impl FnMut(&mut Self) -> Option<T>,
        check: fn(&Self) -> Result<(), String>,
    ) -> Result<T, String> {
        let start = Instant::now();
        loop {
            if let Some(found) = find(self) {
                self.serve()?;
                return Ok(found);
            }
            self.serve()?;
            check(self)?;
            if start.elapsed() > self.patience {
                return Err(format!("nothing came within {:?}", self.patience));
            }
            self.receive().await?;
        }
    }

    async fn receive(&mut self) -> Result<(), String> {
        let (start, mut result) = (Instant::now(), Ok(()));
        tokio::select! {
            biased;
            Some(call) = self.nodes.calls.recv() => {
                self.record(call.at, format!("{} {}", call.method, describe(&call.fields)));
                self.history.push((call.method.clone(), call.fields.clone()));
                self.calls.push(call);
            }
            event = self.driver.events.recv() => match event {
                Some((at, event)) => self.add_event(at, event),
                None => result = Err("the driver has exited".to_owned()),
            },
            () = sleep(POLL_PAUSE) => {}
        }
        self.was_timer_late |= start.elapsed() >= POLL_PAUSE + STALL;
        for text in self.driver.new_log_lines() {
            self.record(Instant::now(), format!("log {text}"));
            self.history.push(("log".to_owned(), json!({"text": text})));
        }
        result
    }

    fn add_event(&mut self, at: Instant, mut event: Value) {
        let (id, prefix) = (event["id"].take(), format!("{}/", self.driver.cases));
        let Some(id) = id.as_str().and_then(|id| id.strip_prefix(&prefix)) else {
            return;
        };
        event["id"] = id.into();
        if event["event"] == "closed" {
            self.client = ClientState::Closed;
        }
        self.record(at, format!("< {}", describe(&event)));
        // Libraries differ in whether they notify work that is ending anyway.
        if is_notification(&event) && (self.client != ClientState::Open || self.ending.contains(id))
        {
            event["optional"] = true.into();
        }
        self.events.push((at, event));
    }

    /// Gives the standing answers. `Status` has one by default.
    fn serve(&mut self) -> Result<(), String> {
        for call in std::mem::take(&mut self.calls) {
            let method = json!(call.method);
            let answer = self.standing.iter().rev().find_map(|(pattern, answer)| {
                matches(pattern, &method, &call.fields, &self.variables).map(|_| answer.clone())
            });
            let usual = (call.method == "Status").then_some(Answer::Fields(Term::Fields(vec![])));
            match answer.or(usual) {
                Some(answer) => self.answer(&call, &answer)?,
                None => self.calls.push(call),
            }
        }
        Ok(())
    }

    fn answer(&mut self, call: &Call, answer: &Answer) -> Result<(), String> {
        let Answer::Fields(fields) = answer else {
            return Ok(());
        };
        let fields = fields.value(&self.variables)?;
        if fields != json!({}) {
            let text = format!("  {} -> {}", call.method, describe(&fields));
            self.record(Instant::now(), text);
        }
        self.nodes.answer(call, fields)
    }

    /// The oldest call or event that no step has taken. [`Self::finish`] checks the events of the listener.
    fn unexpected(&self) -> Option<(Instant, String)> {
        let calls = self.calls.iter().take(1);
        let calls = calls.map(|it| (it.at, format!("{} {}", it.method, describe(&it.fields))));
        let needs_step = |(_, event): &&(Instant, Value)| {
            event["optional"] != true && event["event"] != "heard" && event["event"] != "closed"
        };
        let events = self.events.iter().filter(needs_step).take(1);
        calls
            .chain(events.map(|(at, it)| (*at, it.to_string())))
            .min()
    }

    fn refuse_unexpected(&self, age: Duration) -> Result<(), String> {
        match self.unexpected() {
            Some((at, what)) if at.elapsed() >= age => Err(format!("instead came {what}")),
            _ => Ok(()),
        }
    }

    fn record(&mut self, at: Instant, line: String) {
        self.transcript.push((at, line));
    }

    fn failure(&self, summary: String) -> Failure {
        let end = self.unexpected().map_or_else(Instant::now, |(at, _)| at);
        let times = self.transcript.iter().map(|(at, _)| *at);
        let times: Vec<_> = times.filter(|at| *at <= end).collect();
        let start = times.first().copied().unwrap_or(end);
        let line = |(at, line): &(Instant, String)| {
            format!("{:6.3} s  {}", (*at - start).as_secs_f64(), shorten(line))
        };
        // The start of a driver is no delay of a call.
        let mut pairs = times.array_windows().skip(1);
        let follows_delay = pairs.any(|[earlier, later]| *later - *earlier >= DELAY);
        // Without a measurement, the driver may have stalled while the runner has not.
        let has_stalled =
            self.was_timer_late || self.cpu_waits.growth().is_none_or(|it| it >= STALL);
        Failure {
            summary,
            was_machine_busy: follows_delay && has_stalled,
            transcript: self.transcript.iter().map(line).collect(),
        }
    }
}

fn is_notification(event: &Value) -> bool {
    event["event"] == "lost" || event["event"] == "running_out"
}

/// Returns the new variables if the message matches.
fn matches(it: &Message, name: &Value, fields: &Value, known: &Variables) -> Option<Variables> {
    let mut new = Variables::new();
    (it.name.bind(name, known, &mut new) && it.fields.bind(fields, known, &mut new)).then_some(new)
}

/// Leaves out empty fields.
fn describe(fields: &Value) -> String {
    let empty = [Value::Null, json!(""), json!(false), json!(0)];
    let fields = fields.as_object().into_iter().flatten();
    let fields = fields.filter(|(_, value)| !empty.contains(value));
    let fields: Vec<_> = fields.map(|(name, it)| format!("{name}={it}")).collect();
    fields.join(" ")
}

fn shorten(line: &str) -> &str {
    &line[..line.floor_char_boundary(400)]
}
