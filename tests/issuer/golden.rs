//! Golden scripts: `scripts/` contains commands with their expected output. A prefix names the holder.

use std::collections::BTreeMap;
use std::error::Error;
use std::str::FromStr;

use fencepost_core::grant::{AskedAt, ClusterId, LeftHow, Revocation, Ttl};
use fencepost_issuer::{
    Acquire, Admit, AppliedEntry, Bounds, Command, DueLease, Expire, Finish, InstanceId, Level,
    Promote, RaiseFloor, RaiseLevel, Release, Renew, Renewal, RequestKey, Revoke, Withdraw,
    Withdrawal,
};
use goldenscript::{ArgumentConsumer, Context};

use crate::fixture::{Fixture, STAMP_MS, acquire, cluster, holder, key, machine_within, resource};
use crate::text::{
    due_lease_text, event_text, grant_text, lines, names, outcome_text, revocation_text,
    status_text, waiter_text,
};

type CommandResult = Result<String, Box<dyn Error>>;

#[test]
fn golden_scripts_match() {
    let scripts = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/issuer/scripts");
    let mut paths: Vec<_> = std::fs::read_dir(scripts)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    paths.sort();
    assert!(paths.len() >= 12, "too few scripts in {scripts}");
    for path in paths {
        println!("{}", path.display());
        let mut runner = ScriptRunner {
            fixture: Fixture::new(),
            ids: 0,
            keys: BTreeMap::new(),
        };
        goldenscript::run(&mut runner, &path).unwrap_or_else(|e| panic!("{path:?}: {e}"));
    }
}

struct ScriptRunner {
    fixture: Fixture,
    /// The number of generated request ids, for commands without one.
    ids: u64,
    /// Request ids by their name in the script. A later use of a name replaces the earlier one.
    keys: BTreeMap<String, RequestKey>,
}

impl goldenscript::Runner for ScriptRunner {
    type Command = goldenscript::Command;

    fn run(&mut self, command: &Self::Command, context: &Context) -> CommandResult {
        let holder = context.prefix.as_deref().unwrap_or("nobody");
        let mut args = command.consume_args();
        let output = match command.name.as_str() {
            // Log entries.
            "acquire" => self.acquire(holder, &mut args)?,
            "renew" => self.renew(&mut args)?,
            "release" => {
                let token = position(&mut args)?;
                self.entry(&Command::Release(Release {
                    token,
                    stamped_at_ms: STAMP_MS,
                }))
            }
            "expire" => self.expire(&mut args)?,
            "revoke" => self.entry(&Command::Revoke(revoke(&mut args)?)),
            "begin-revocation" => self.entry(&Command::BeginRevocation(revoke(&mut args)?)),
            "finish" => self.finish(&mut args)?,
            "raise-level" => self.raise_level(),
            "raise-floor" => self.raise_floor(&mut args)?,
            "withdraw" => self.withdraw(&mut args)?,
            "waited-out" => self.waited_out(),
            "promote" => {
                let resource = resource(args.next_pos().ok_or("which resource?")?);
                self.entry(&Command::Promote(Promote {
                    resource,
                    stamped_at_ms: STAMP_MS,
                }))
            }
            "admit" => self.admit(&mut args)?,
            "members" => self.members(&mut args)?,
            "new-leader" => {
                self.fixture.new_term();
                format!("{} blank", self.fixture.at)
            }
            // Events at the node.
            "bounds" => {
                self.fixture = Fixture::with_machine(machine_within(bounds(&mut args)?));
                String::new()
            }
            "pass" => {
                self.fixture
                    .advance_ms(keyed(&mut args, "ms")?.ok_or("ms=?")?);
                String::new()
            }
            "restart" => {
                self.fixture.restart();
                String::new()
            }
            // Queries.
            "due" => lines(
                self.fixture
                    .replica
                    .due(self.fixture.now, 10)
                    .iter()
                    .map(due_lease_text),
            ),
            "inspect" => self.inspect(&mut args)?,
            "list" => self.list(&mut args)?,
            "queue" => self.queue(&mut args)?,
            "promotable" => lines(names(&self.fixture.machine().promotable(10))),
            "standing" => self.request_status(&mut args)?,
            "high-water" => self.high_water(&mut args)?,
            "report" => match self.fixture.machine().accounts_for(position(&mut args)?) {
                true => "fine".to_owned(),
                false => "ahead".to_owned(),
            },
            "how-ended" => format!("{:?}", self.fixture.how_ended(position(&mut args)?)),
            "known-ids" => self.fixture.machine().request_ids_len().to_string(),
            other => return Err(format!("no such command: {other}").into()),
        };
        args.reject_next()?;
        Ok(output)
    }
}

fn bounds(args: &mut ArgumentConsumer<'_>) -> Result<Bounds, Box<dyn Error>> {
    let defaults = Bounds::default();
    Ok(Bounds {
        settled_ids_max: keyed(args, "ids")?.unwrap_or(defaults.settled_ids_max),
        live_grants_max: keyed(args, "grants")?.unwrap_or(defaults.live_grants_max),
        grants_bytes_max: keyed(args, "grants-bytes")?.unwrap_or(defaults.grants_bytes_max),
        grants_per_holder_max: keyed(args, "holder")?.unwrap_or(defaults.grants_per_holder_max),
        waiters_max: keyed(args, "waiters")?.unwrap_or(defaults.waiters_max),
        waiters_per_resource_max: keyed(args, "queue")?
            .unwrap_or(defaults.waiters_per_resource_max),
        marks_max: keyed(args, "marks")?.unwrap_or(defaults.marks_max),
        marks_bytes_max: keyed(args, "marks-bytes")?.unwrap_or(defaults.marks_bytes_max),
    })
}

fn position<T>(args: &mut ArgumentConsumer<'_>) -> Result<T, Box<dyn Error>>
where
    T: FromStr,
    T::Err: Error + 'static,
{
    let value = args.next_pos().ok_or("an argument is missing")?;
    Ok(value.parse::<T>()?)
}

fn keyed<T: FromStr>(args: &mut ArgumentConsumer<'_>, key: &str) -> Result<Option<T>, T::Err> {
    args.take_key(key).map(str::parse).transpose()
}

fn revoke(args: &mut ArgumentConsumer<'_>) -> Result<Revoke, Box<dyn Error>> {
    Ok(Revoke {
        resource: resource(args.next_pos().ok_or("which resource?")?),
        token: position(args)?,
        revocation: Revocation {
            reason: keyed(args, "reason")?,
            operator: keyed(args, "operator")?,
        },
        stamped_at_ms: STAMP_MS,
    })
}

impl ScriptRunner {
    fn entry(&mut self, command: &Command) -> String {
        let AppliedEntry { outcome, events } = self.fixture.apply(command);
        let outcome = outcome_text(&self.fixture, &outcome);
        let events = events
            .iter()
            .map(|event| format!("    {}", event_text(event)));
        lines(std::iter::once(format!("{} {outcome}", self.fixture.at)).chain(events))
    }

    fn acquire(&mut self, holder: &str, args: &mut ArgumentConsumer<'_>) -> CommandResult {
        self.ids += 1;
        let generated = format!("generated {}", self.ids);
        let name = args.next_pos().ok_or("which resource?")?;
        let id = args.take_key("id").map_or(generated, str::to_owned);
        let other_cluster = args.take_key("cluster").is_some();
        let asked_at_cluster = if other_cluster {
            ClusterId::new(7)
        } else {
            cluster()
        };
        let asked_at = keyed(args, "asked")?;
        let mut request = acquire(name, holder, &id);
        self.keys.insert(id, request.request);
        request.ttl = Ttl::from_ms(keyed(args, "ttl")?.unwrap_or(30_000))?;
        request.attempt = keyed(args, "attempt")?.unwrap_or(1);
        request.wait_ms = keyed(args, "wait")?.unwrap_or(0);
        request.asked_at = asked_at.map(|applied| AskedAt {
            cluster: asked_at_cluster,
            applied,
        });
        Ok(self.entry(&Command::Acquire(Acquire { ..request })))
    }

    fn renew(&mut self, args: &mut ArgumentConsumer<'_>) -> CommandResult {
        let ttl = keyed(args, "ttl")?.map(Ttl::from_ms).transpose()?;
        let mut renewals = Vec::new();
        while let Some(argument) = args.next_pos() {
            renewals.push(Renewal {
                token: argument.parse()?,
                ttl,
            });
        }
        Ok(self.entry(&Command::Renew(Renew {
            renewals,
            stamped_at_ms: STAMP_MS,
        })))
    }

    /// Expires the given leases, or all overdue ones.
    fn expire(&mut self, args: &mut ArgumentConsumer<'_>) -> CommandResult {
        let renewals = keyed(args, "renewals")?.unwrap_or(0);
        let mut leases = Vec::new();
        while let Some(argument) = args.next_pos() {
            leases.push(DueLease {
                token: argument.parse()?,
                renewals,
            });
        }
        if leases.is_empty() {
            leases = self.fixture.replica.due(self.fixture.now, 10);
        }
        Ok(self.entry(&Command::Expire(Expire {
            leases,
            stamped_at_ms: STAMP_MS,
        })))
    }

    fn finish(&mut self, args: &mut ArgumentConsumer<'_>) -> CommandResult {
        let renewal = Renewal {
            token: position(args)?,
            ttl: keyed(args, "ttl")?.map(Ttl::from_ms).transpose()?,
        };
        Ok(self.entry(&Command::Finish(Finish {
            renewal,
            stamped_at_ms: STAMP_MS,
        })))
    }

    fn raise_level(&mut self) -> String {
        self.entry(&Command::RaiseLevel(RaiseLevel {
            level: Level::NEWEST,
            stamped_at_ms: STAMP_MS,
        }))
    }

    fn raise_floor(&mut self, args: &mut ArgumentConsumer<'_>) -> CommandResult {
        let above = keyed(args, "above")?.ok_or("above=?")?;
        let stamped_at_us = keyed(args, "clock")?.ok_or("clock=?")?;
        Ok(self.entry(&Command::RaiseFloor(RaiseFloor {
            above,
            stamped_at_us,
        })))
    }

    fn admit(&mut self, args: &mut ArgumentConsumer<'_>) -> CommandResult {
        let resource = resource(args.next_pos().ok_or("which resource?")?);
        Ok(self.entry(&Command::Admit(Admit {
            resource,
            token: position(args)?,
            once: keyed(args, "once")?.unwrap_or(false),
            stamped_at_ms: STAMP_MS,
        })))
    }

    fn high_water(&mut self, args: &mut ArgumentConsumer<'_>) -> CommandResult {
        let name = resource(args.next_pos().ok_or("which resource?")?);
        Ok(match self.fixture.machine().high_water(&name) {
            None => "no mark".to_owned(),
            Some(mark) => mark.to_string(),
        })
    }

    fn members(&mut self, args: &mut ArgumentConsumer<'_>) -> CommandResult {
        let mut members = Vec::new();
        while let Some((id, instance)) = args.next_key() {
            members.push((id.parse()?, InstanceId::new(instance.parse()?)));
        }
        self.fixture.at.index += 1;
        self.fixture
            .replica
            .apply_members(self.fixture.at, &members)?;
        let known = self.fixture.machine().used_node_ids();
        Ok(lines(known.map(|(id, instance)| {
            format!("node {id} is instance {}", instance.get())
        })))
    }

    fn inspect(&mut self, args: &mut ArgumentConsumer<'_>) -> CommandResult {
        let name = resource(args.next_pos().ok_or("which resource?")?);
        Ok(
            match self.fixture.replica.live_grant(&name, self.fixture.now) {
                None => "free".to_owned(),
                Some(live_grant) => {
                    format!(
                        "{}{}, {} ms left",
                        grant_text(live_grant.grant),
                        revocation_text(live_grant.revocation),
                        live_grant.remaining.as_millis()
                    )
                }
            },
        )
    }

    fn list(&mut self, args: &mut ArgumentConsumer<'_>) -> CommandResult {
        let prefix = args.take_key("prefix").unwrap_or_default();
        let after = args.take_key("after");
        let limit = keyed(args, "limit")?.unwrap_or(100);
        let page = self.fixture.machine().list(prefix, after, limit);
        let more = page.more.then(|| "and more".to_owned());
        Ok(lines(
            page.grants
                .iter()
                .map(|grant| grant_text(grant))
                .chain(more),
        ))
    }

    /// Withdraws the given requests. `how=` defaults to `withdrawn`.
    fn withdraw(&mut self, args: &mut ArgumentConsumer<'_>) -> CommandResult {
        let how = match args.take_key("how") {
            None | Some("withdrawn") => LeftHow::Withdrawn,
            Some("detached") => LeftHow::Detached,
            Some("waited_out") => LeftHow::WaitedOut,
            Some("superseded") => LeftHow::Superseded,
            Some(other) => return Err(format!("unknown reason: {other}").into()),
        };
        let attempt = keyed(args, "attempt")?.unwrap_or(1);
        let of = args.take_key("of");
        let mut withdrawals = Vec::new();
        while let Some(argument) = args.next_pos() {
            let request = match (self.keys.get(argument), of) {
                (_, Some(of)) => {
                    let (who, what) = of.split_once('/').ok_or("of=holder/resource")?;
                    key(argument, &resource(what), &holder(who))
                }
                (Some(key), None) => *key,
                (None, None) => return Err("whose? say of=holder/resource".into()),
            };
            withdrawals.push(Withdrawal { request, attempt });
        }
        Ok(self.entry(&Command::Withdraw(Withdraw {
            withdrawals,
            how,
            stamped_at_ms: STAMP_MS,
        })))
    }

    /// Ends all waits that have elapsed, as the leader does.
    fn waited_out(&mut self) -> String {
        let due = self.fixture.replica.due_waits(self.fixture.now, 10);
        let withdrawals = due.into_iter().map(|request| Withdrawal {
            request,
            attempt: 0,
        });
        self.entry(&Command::Withdraw(Withdraw {
            withdrawals: withdrawals.collect(),
            how: LeftHow::WaitedOut,
            stamped_at_ms: STAMP_MS,
        }))
    }

    fn queue(&mut self, args: &mut ArgumentConsumer<'_>) -> CommandResult {
        let name = resource(args.next_pos().ok_or("which resource?")?);
        let machine = self.fixture.machine();
        let waiters: Vec<_> = machine.waiters(&name).map(waiter_text).collect();
        assert_eq!(waiters.len(), machine.queue_len(&name) as usize);
        Ok(if waiters.is_empty() {
            "nobody waits".to_owned()
        } else {
            lines(waiters.into_iter())
        })
    }

    fn request_status(&mut self, args: &mut ArgumentConsumer<'_>) -> CommandResult {
        let id = args.next_pos().ok_or("which request?")?;
        let key = self.keys.get(id).ok_or("no such request")?;
        Ok(status_text(&self.fixture.machine().request_status(key)))
    }
}
