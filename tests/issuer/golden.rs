//! Golden scripts: `scripts/` contains commands with their expected output. A prefix names the holder.

use std::collections::BTreeMap;
use std::error::Error;

use fencepost_core::grant::{AskedAt, ClusterId, LeftHow, Revocation, Ttl};
use fencepost_issuer::{
    Acquire, Admit, AppliedEntry, Bounds, Command, DueLease, Expire, Finish, InstanceId, Level,
    Promote, RaiseFloor, RaiseLevel, Release, Renew, Renewal, RequestKey, Revoke, Withdraw,
    Withdrawal,
};
use goldenscript::ArgumentConsumer;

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
    fn run(&mut self, command: &goldenscript::Command) -> CommandResult {
        let holder = command.prefix.as_deref().unwrap_or("nobody");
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
                let resource = resource(&args.next_pos().ok_or("which resource?")?.value);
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
                    .advance_ms(args.lookup_parse("ms")?.ok_or("ms=?")?);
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
        args.reject_rest()?;
        Ok(output)
    }
}

fn bounds(args: &mut ArgumentConsumer<'_>) -> Result<Bounds, Box<dyn Error>> {
    let defaults = Bounds::default();
    Ok(Bounds {
        settled_ids_max: args
            .lookup_parse("ids")?
            .unwrap_or(defaults.settled_ids_max),
        live_grants_max: args
            .lookup_parse("grants")?
            .unwrap_or(defaults.live_grants_max),
        grants_bytes_max: args
            .lookup_parse("grants-bytes")?
            .unwrap_or(defaults.grants_bytes_max),
        grants_per_holder_max: args
            .lookup_parse("holder")?
            .unwrap_or(defaults.grants_per_holder_max),
        waiters_max: args
            .lookup_parse("waiters")?
            .unwrap_or(defaults.waiters_max),
        waiters_per_resource_max: args
            .lookup_parse("queue")?
            .unwrap_or(defaults.waiters_per_resource_max),
        marks_max: args.lookup_parse("marks")?.unwrap_or(defaults.marks_max),
        marks_bytes_max: args
            .lookup_parse("marks-bytes")?
            .unwrap_or(defaults.marks_bytes_max),
    })
}

fn position<T>(args: &mut ArgumentConsumer<'_>) -> Result<T, Box<dyn Error>>
where
    T: std::str::FromStr,
    T::Err: Error + 'static,
{
    let value = &args.next_pos().ok_or("an argument is missing")?.value;
    Ok(value.parse::<T>()?)
}

fn revoke(args: &mut ArgumentConsumer<'_>) -> Result<Revoke, Box<dyn Error>> {
    Ok(Revoke {
        resource: resource(&args.next_pos().ok_or("which resource?")?.value),
        token: position(args)?,
        revocation: Revocation {
            reason: args.lookup_parse("reason")?,
            operator: args.lookup_parse("operator")?,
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
        let name = &args.next_pos().ok_or("which resource?")?.value;
        let id = args.lookup("id").map_or(generated, |id| id.value.clone());
        let other_cluster = args.lookup("cluster").is_some();
        let asked_at_cluster = if other_cluster {
            ClusterId::new(7)
        } else {
            cluster()
        };
        let asked_at = args.lookup_parse("asked")?;
        let mut request = acquire(name, holder, &id);
        self.keys.insert(id, request.request);
        request.ttl = Ttl::from_ms(args.lookup_parse("ttl")?.unwrap_or(30_000))?;
        request.attempt = args.lookup_parse("attempt")?.unwrap_or(1);
        request.wait_ms = args.lookup_parse("wait")?.unwrap_or(0);
        request.asked_at = asked_at.map(|applied| AskedAt {
            cluster: asked_at_cluster,
            applied,
        });
        Ok(self.entry(&Command::Acquire(Acquire { ..request })))
    }

    fn renew(&mut self, args: &mut ArgumentConsumer<'_>) -> CommandResult {
        let ttl = args.lookup_parse("ttl")?.map(Ttl::from_ms).transpose()?;
        let mut renewals = Vec::new();
        for argument in args.rest_pos() {
            renewals.push(Renewal {
                token: argument.value.parse()?,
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
        let renewals = args.lookup_parse("renewals")?.unwrap_or(0);
        let mut leases = Vec::new();
        for argument in args.rest_pos() {
            leases.push(DueLease {
                token: argument.value.parse()?,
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
            ttl: args.lookup_parse("ttl")?.map(Ttl::from_ms).transpose()?,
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
        let above = args.lookup_parse("above")?.ok_or("above=?")?;
        let stamped_at_us = args.lookup_parse("clock")?.ok_or("clock=?")?;
        Ok(self.entry(&Command::RaiseFloor(RaiseFloor {
            above,
            stamped_at_us,
        })))
    }

    fn admit(&mut self, args: &mut ArgumentConsumer<'_>) -> CommandResult {
        let resource = resource(&args.next_pos().ok_or("which resource?")?.value);
        Ok(self.entry(&Command::Admit(Admit {
            resource,
            token: position(args)?,
            once: args.lookup_parse("once")?.unwrap_or(false),
            stamped_at_ms: STAMP_MS,
        })))
    }

    fn high_water(&mut self, args: &mut ArgumentConsumer<'_>) -> CommandResult {
        let name = resource(&args.next_pos().ok_or("which resource?")?.value);
        Ok(match self.fixture.machine().high_water(&name) {
            None => "no mark".to_owned(),
            Some(mark) => mark.to_string(),
        })
    }

    fn members(&mut self, args: &mut ArgumentConsumer<'_>) -> CommandResult {
        let mut members = Vec::new();
        for member in args.rest_key() {
            let id = member.key.as_deref().unwrap_or_default().parse()?;
            members.push((id, InstanceId::new(member.value.parse()?)));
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
        let name = resource(&args.next_pos().ok_or("which resource?")?.value);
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
        let prefix = args
            .lookup("prefix")
            .map_or("", |prefix| prefix.value.as_str());
        let after = args.lookup("after").map(|after| after.value.as_str());
        let limit = args.lookup_parse("limit")?.unwrap_or(100);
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
        let how = match args.lookup("how").map(|how| how.value.as_str()) {
            None | Some("withdrawn") => LeftHow::Withdrawn,
            Some("detached") => LeftHow::Detached,
            Some("waited_out") => LeftHow::WaitedOut,
            Some("superseded") => LeftHow::Superseded,
            Some(other) => return Err(format!("unknown reason: {other}").into()),
        };
        let attempt = args.lookup_parse("attempt")?.unwrap_or(1);
        let of = args.lookup("of").map(|of| of.value.clone());
        let mut withdrawals = Vec::new();
        for argument in args.rest_pos() {
            let request = match (self.keys.get(&argument.value), &of) {
                (_, Some(of)) => {
                    let (who, what) = of.split_once('/').ok_or("of=holder/resource")?;
                    key(&argument.value, &resource(what), &holder(who))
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
        let name = resource(&args.next_pos().ok_or("which resource?")?.value);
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
        let id = &args.next_pos().ok_or("which request?")?.value;
        let key = self.keys.get(id).ok_or("no such request")?;
        Ok(status_text(&self.fixture.machine().request_status(key)))
    }
}
