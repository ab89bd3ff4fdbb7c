//! The JSON and exit codes of commands, and the audit lines and metrics that they cause.

use std::fs;

use fencepost_testing::{https, nodes::pages, waiting::block_until};
use rustix::process::Signal;
use serde_json::json;

use super::{
    Inventory, assert_nothing_vanished,
    session::{SERVE, Session},
    shell,
};
use crate::shell::{listening, parse};

#[tokio::test]
async fn lock_commands_and_metrics_keep_their_fields() {
    let mut session = Session::start(shell(), "");
    let status = session.shell.json("status");
    let cursor = format!("{}:{}", status["cluster_id"], status["applied_index"]);
    let mut watch = session
        .shell
        .start(&format!("watch --renewals --after {cursor} --output json"));
    use_locks(&mut session);
    use_queue(&mut session);
    use_register(&mut session);
    use_hold(&mut session);
    session.shell.text("acquire the-end");
    watch.wait_for("the-end");
    for event in watch
        .printed()
        .lines()
        .filter(|line| line.starts_with('{'))
        .map(parse)
    {
        // A progress event comes only if the machine is slow.
        if event["event"] != "progress" {
            let subject = format!("watch {}", event["event"].as_str().unwrap());
            session.offered.add_json(&subject, &event);
        }
    }
    session.add_audit_lines("audit", &["start", "blank", "entry"]);
    assert_nothing_vanished("json-locks.txt", &session.offered);

    let http = session.addresses["http"].as_str().unwrap().parse().unwrap();
    let (_, page) = pages::get(http, "/metrics").await.unwrap();
    assert_nothing_vanished("metrics.txt", &metrics(&page));
}

fn use_locks(session: &mut Session) {
    let old = &session.run("acquire", "acquire a -H anna --take-over --ttl 1h")["token"];
    let token = &session.run("acquire", "acquire a -H anna --take-over --ttl 1h")["token"];
    session.run("acquire, held", "acquire a -H ben");
    session.run("acquire, waited out", "acquire a -H ben --wait 100ms");
    session.run("inspect", "inspect a");
    session.run("inspect, free", "inspect b");
    session.run("list", "list");
    session.run("wait, not free", "wait a --within 1s");
    for command in ["renew --ttl 1h", "release"] {
        session.run(
            &format!("{command}, ended"),
            &format!("{command} a {old} -H anna"),
        );
        session.run(
            &format!("{command}, unknown"),
            &format!("{command} a 1 -H anna"),
        );
        session.run(command, &format!("{command} a {token} -H anna"));
    }
    let acquire = format!("acquire a -H anna --request-id {}", "1".repeat(32));
    let token = &session.run("acquire", &acquire)["token"];
    session.run("revoke", &format!("revoke a {token} --now --reason test"));
    session.run("revoke, ended", &format!("revoke a {old} --now"));
    session.run("revoke, unknown", "revoke a 1 --now");
    session.run("acquire, ended", &acquire);
    session.run("acquire, id reused", &format!("{acquire} --ttl 2h"));
    session.shell.text("acquire a --ttl 100ms");
    session.run("wait", "wait a");
    let above = token.as_str().unwrap().parse::<u64>().unwrap() + 1_000_000;
    session.run("raise-floor", &format!("raise-floor {above}"));
    session.exit("acquire, usage", "acquire a --ttl never");
}

fn use_queue(session: &mut Session) {
    let shell = &session.shell;
    let token = &shell.json("acquire q -H anna --ttl 1h")["token"];
    let wait = || shell.start("acquire q -H ben --take-over --wait 1h");
    let queued = |length: u32| {
        block_until("the queue changes", || {
            shell.json("inspect q")["queue"] == length
        })
    };
    let mut superseded = wait();
    queued(1);
    let mut interrupted = wait();
    let superseded = superseded.end();
    interrupted.signal(Signal::TERM);
    let interrupted = interrupted.end();
    queued(0);
    let mut granted = wait();
    queued(1);
    shell.text(&format!("release q {token} -H anna"));
    for (how, status) in [
        ("superseded", superseded),
        ("interrupted", interrupted),
        ("granted", granted.end()),
    ] {
        session.offered.add(
            &format!("acquire --wait, {how}"),
            format!("exit={}", status.code().unwrap()),
        );
    }
}

fn use_register(session: &mut Session) {
    let old = &session.shell.json("acquire door -H anna --take-over")["token"];
    let token = &session.shell.json("acquire door -H anna --take-over")["token"];
    session.run("guard high-water, none", "guard high-water door");
    for command in ["guard admit", "guard report"] {
        session.run(command, &format!("{command} door {token}"));
        session.run(
            &format!("{command}, foreign"),
            &format!("{command} door {token} --issuer other"),
        );
        session.run(
            &format!("{command}, ahead"),
            &format!("{command} door 9000000000000000"),
        );
    }
    session.run("guard admit, stale", &format!("guard admit door {old}"));
    session.run("guard high-water", "guard high-water door");
    let mark = format!("fencepost:door:{}\n", token.as_str().unwrap());
    fs::write(session.shell.path("marks"), mark).unwrap();
    session.run("guard report --from", "guard report --from marks");
}

fn use_hold(session: &mut Session) {
    let environment = session.shell.text("hold job -- env");
    for (name, value) in environment.lines().filter_map(|line| line.split_once('=')) {
        if name.starts_with("FENCEPOST_") {
            session.offered.add("hold, environment", name);
        }
        if name == "FENCEPOST_SEQUENCER" {
            session.offered.add_json(name, &parse(value));
        }
    }
    session.exit("hold", "hold job -- sh -c 'exit 42'");
    session.exit("hold, usage", "hold job --ttl never -- true");
    session.exit("hold, not runnable", "hold job -- ./audit");
    session.exit("hold, not found", "hold job -- ./missing");
    session.shell.text("acquire job --ttl 1h");
    session.run("hold, held", "hold job -- true");
}

/// Lists the type of each metric, its labels, and those of their values that are fixed words.
fn metrics(page: &str) -> Inventory {
    let (mut offered, mut name) = (Inventory::default(), "");
    for line in page.lines() {
        if let Some(rest) = line.strip_prefix("# TYPE ") {
            let kind;
            (name, kind) = rest.split_once(' ').unwrap();
            offered.add(name, kind);
        } else if let Some(labels) = line.split(['{', '}']).nth(1)
            && !line.starts_with('#')
        {
            for (label, value) in labels.split(',').filter_map(|label| label.split_once('=')) {
                offered.add(name, format!("{label}="));
                // Which calls fail before the first election depends on timing.
                let varying = [
                    "fencepost_build_info",
                    "fencepost_cluster_info",
                    "fencepost_failures",
                ];
                if label != "le" && !varying.contains(&name) {
                    offered.add(name, format!("{label}={value}"));
                }
            }
        }
    }
    offered
}

#[test]
fn cluster_commands_keep_their_fields() {
    let mut session = Session::start(shell(), "");
    session.offered.add_json("serve", &session.addresses);
    session.shell.text("acquire a");
    session.run("status", "status");
    session.run("cluster status", "cluster status");
    session.run(
        "cluster transfer-leader, no such node",
        "cluster transfer-leader 9",
    );
    session.run("cluster remove-node, refused", "cluster remove-node 1");

    let join = |session: &Session, id: u64| {
        let mut line =
            format!("{SERVE} --node-id {id} --data-dir {id} --peer-listen 127.0.0.1:0 --join");
        // 0fe82ac takes no list of members.
        if !session
            .shell
            .start(&format!("{line} --check"))
            .end()
            .success()
        {
            line += &format!(" --peers 1={}", session.addresses["peer"]);
        }
        let mut node = session.shell.start(&line);
        (
            format!("cluster add-node {id} {}", listening(&mut node)["peer"]),
            node,
        )
    };
    let (add, node) = join(&session, 2);
    session.run("cluster add-node --no-wait", &format!("{add} --no-wait"));
    drop(node);
    session.run("cluster status, node down", "cluster status");
    session.run("cluster remove-node", "cluster remove-node 2");
    let (add, _node) = join(&session, 3);
    session.run("cluster add-node", &add);
    session.run("cluster promote", "cluster promote 3");
    session.run("cluster transfer-leader", "cluster transfer-leader 3");
    session.add_audit_lines("audit", &["membership"]);

    let peer = session.addresses["peer"].clone();
    let again = format!("{SERVE} --node-id 1 --data-dir 1 --peers 1={peer} --peer-listen");
    session.exit("serve, settings missing", "serve");
    session.exit("serve, directory in use", &format!("{again} 127.0.0.1:0"));
    session.exit("serve, address in use", &format!("{again} {peer}"));
    session.node.signal(Signal::STOP);
    session.run("list, unavailable", "list --timeout 100ms");
    assert_nothing_vanished("json-cluster.txt", &session.offered);
}

#[test]
fn inspection_and_slots_keep_their_fields() {
    let mut session = Session::start(shell(), "");
    let token = &session.shell.json("acquire a -H anna")["token"];
    session
        .shell
        .text(&format!("revoke a {token} --now --reason test"));
    session.shell.text("acquire a -H anna --ttl 1h");
    let _waiter = session
        .shell
        .start("acquire a -H ben --take-over --wait 1h");
    block_until("the waiter is in the queue", || {
        let lines = session.shell.audit_lines("audit");
        lines.iter().any(|line| line["command"]["holder"] == "ben")
    });
    session.run("inspect, with a waiter", "inspect a");
    session.run("list --contended", "list --contended");
    session.run("history", "history a");
    session.run("history --audit-log", "history a --audit-log audit");
    for (subject, resources) in [("hold --slots", "s --slots 2"), ("hold, several", "b c")] {
        let environment = session.shell.text(&format!("hold {resources} -- env"));
        let names = environment.lines().filter_map(|line| line.split_once('='));
        for (name, _) in names.filter(|(name, _)| name.starts_with("FENCEPOST_")) {
            session.offered.add(subject, name);
        }
    }
    session.run("cluster safe-to-stop, not safe", "cluster safe-to-stop 1");
    let peer = session.addresses["peer"].clone();
    session.run(
        "cluster update-node",
        &format!("cluster update-node 1 {peer}"),
    );
    session.run(
        "cluster replace-node, no such node",
        "cluster replace-node 9",
    );
    assert_nothing_vanished("json-inspection.txt", &session.offered);
}

#[test]
fn shared_locks_keep_their_fields() {
    let mut session = Session::start(shell(), "");
    for side in ["--shared", "--exclusive"] {
        let environment = session.shell.text(&format!("hold a {side} -- env"));
        for (name, value) in environment.lines().filter_map(|line| line.split_once('=')) {
            if name.starts_with("FENCEPOST_") {
                session.offered.add(&format!("hold {side}"), name);
            }
            if ["FENCEPOST_SEQUENCER", "FENCEPOST_SEQUENCERS"].contains(&name) {
                let leases = json!({ "value": parse(value) });
                session.offered.add_json(name, &leases);
            }
        }
    }
    let refuse = |session: &mut Session, side: &str| {
        for (how, wait) in [("held", ""), ("waited out", "--wait 1s")] {
            let line = format!("hold a {side} {wait} -- true");
            session.run(&format!("hold {side}, {how}"), &line);
        }
    };
    session.shell.text("acquire a/shared/0 --ttl 1h");
    refuse(&mut session, "--exclusive");
    // The first waits for the shared holder, and the second in the queue behind it.
    let wait = "hold a --exclusive --wait 1h -- true";
    let _waiters = [session.shell.start(wait), session.shell.start(wait)];
    block_until("both exclusive callers wait", || {
        let lock = &session.shell.json("inspect a")["shared_lock"];
        lock["waiting"][0].is_object() && lock["queued"][0].is_object()
    });
    session.run("inspect, shared lock", "inspect a");
    refuse(&mut session, "--shared");
    assert_nothing_vanished("json-shared-locks.txt", &session.offered);
}

#[test]
fn nested_holds_keep_their_fields() {
    let mut session = Session::start(shell(), "");
    let program = session.shell.command("").get_program().to_owned();
    let program = shlex::try_quote(program.to_str().unwrap()).unwrap();
    let line = format!("hold a -- {program} hold b -- printenv FENCEPOST_ALL_LEASES");
    let leases = parse(&session.shell.text(&line));
    for lease in leases.as_array().unwrap() {
        let subject = format!("lease of {}", lease["resource"].as_str().unwrap());
        session.offered.add_json(&subject, lease);
    }
    assert_nothing_vanished("json-nested-holds.txt", &session.offered);
}

#[test]
fn tickets_keep_their_fields() {
    let mut session = Session::start(shell(), "");
    let token = &session.shell.json("acquire a -H anna --take-over --ttl 1h")["token"];
    let detach = format!("detach a {token} -H anna --keep 1h");
    let detached = session.run("detach", &detach);
    let printed = parse(detached["ticket"].as_str().unwrap());
    session.offered.add_json("ticket", &printed);

    // Tickets wait in job queues during an upgrade, so this one is spelled as in 0.1.5.
    let ticket = |token: &serde_json::Value| {
        format!(r#"'{{"resource":"a","holder":"anna","token":{token},"issuer":"fencepost"}}'"#)
    };
    let first = ticket(token);
    let second = ticket(&session.run("resume", &format!("resume {first} --ttl 1h"))["token"]);
    session.run("resume, used", &format!("resume {first}"));
    session.run("detach, ended", &detach);
    let hold = format!("hold --resume {first} -- true");
    session.run("hold --resume, used", &hold);
    for (subject, ticket) in [("release, used", first), ("release", second)] {
        session.run(subject, &format!("release --ticket {ticket}"));
    }
    assert_nothing_vanished("json-tickets.txt", &session.offered);
}

/// The variables with the certificate of an operator.
const OPERATOR: [(&str, &str); 2] = [
    ("FENCEPOST_CERT", "ops.pem"),
    ("FENCEPOST_KEY", "ops-key.pem"),
];

/// Starts a node with access control, and calls it as an operator. The caller `app` has the file `token`, and `limits`.
fn secured_session(limits: &str) -> Session {
    let mut shell = shell();
    shell.text("cert ca");
    shell.text("cert node 127.0.0.1 --out node");
    shell.text("cert client ops --out ops");
    let token = shell.text("token");
    let (token, hash) = token.trim().split_once('\n').unwrap();
    let rules = format!(
        "[ops]\ncertificates = ['ops']\noperate = true\nhold = ['a', 'b']\n\
         [app]\ntokens = ['{hash}']\nread = ['a']\nhold = ['a']\nadmit = ['a']\n{limits}"
    );
    fs::write(shell.path("access.toml"), rules).unwrap();
    fs::write(shell.path("token"), token).unwrap();
    shell.variables.push(("FENCEPOST_CA", "ca.pem".into()));
    shell
        .variables
        .extend(OPERATOR.map(|(name, file)| (name, file.into())));
    let tls =
        "--tls-cert node.pem --tls-key node-key.pem --tls-ca ca.pem --access-file access.toml";
    Session::start(shell, tls)
}

fn secured_metrics(session: &Session) -> String {
    let agent = https::agent(&session.shell.path("ca.pem"));
    let url = format!(
        "https://{}/metrics",
        session.addresses["http"].as_str().unwrap()
    );
    let response = agent.get(url).call().unwrap();
    response.into_body().read_to_string().unwrap()
}

fn forget_operator(session: &mut Session) {
    let variables = &mut session.shell.variables;
    variables.retain(|(name, _)| OPERATOR.iter().all(|(other, _)| other != name));
}

#[test]
fn shared_clusters_keep_their_fields() {
    let mut session = secured_session("max_grants = 1\nmax_waiters = 1\nmax_ttl = '1h'\n");
    let as_operator = session.shell.variables.clone();
    forget_operator(&mut session);
    session
        .shell
        .text("acquire a --ttl 1h --access-token-file token");
    session.run(
        "acquire, above the limit",
        "acquire a --ttl 2h --access-token-file token",
    );
    session.run("whoami", "whoami --access-token-file token");
    session.shell.variables = as_operator;
    session.run("callers", "callers");

    let page = secured_metrics(&session);
    let is_secured =
        |line: &&str| line.contains("fencepost_caller_") || line.contains("fencepost_tls_");
    let lines: Vec<_> = page.lines().filter(is_secured).collect();
    assert_nothing_vanished("metrics-access.txt", &metrics(&lines.join("\n")));

    session.run("revoke --prefix, dry run", "revoke --prefix a --dry-run");
    session.run("revoke --caller", "revoke --caller app --yes --now");
    session.run("revoke --prefix, no match", "revoke --prefix a --yes");
    assert_nothing_vanished("json-callers.txt", &session.offered);
}

#[test]
fn revocations_and_minimum_holds_keep_their_fields() {
    let mut session = secured_session("");
    session.run("cluster finalize", "cluster finalize");
    let token = &session.shell.json("acquire a -H anna --take-over --ttl 1h")["token"];
    let _waiting = session
        .shell
        .start(&format!("revoke a {token} --reason test"));
    block_until("the revocation is pending", || {
        session.shell.json("inspect a")["grant"]["revocation"].is_object()
    });
    session.run("inspect, revoked", "inspect a");
    session.run("renew, revoked", &format!("renew a {token} -H anna"));
    session.run("release, revoked", &format!("release a {token} -H anna"));

    session.shell.text("hold b --at-least 1h -- true");
    let token = &session.run("inspect, finished", "inspect b")["grant"]["token"];
    session.run("revoke, finished", &format!("revoke b {token}"));
    block_until("the last revocation is in the audit log", || {
        let lines = session.shell.audit_lines("audit");
        let mut commands = lines.iter().map(|line| &line["command"]);
        commands.any(|it| it["op"] == "begin_revocation" && it["resource"] == "b")
    });
    session.add_audit_lines("audit", &["entry"]);
    assert_nothing_vanished("json-revocations.txt", &session.offered);
}

#[test]
fn access_control_keeps_its_fields() {
    let mut session = secured_session("");
    session.shell.text("raise-floor 1");
    session.run(
        "list, other cluster",
        &format!("list --cluster-id {}", "1".repeat(32)),
    );
    forget_operator(&mut session);
    session.run("whoami", "whoami --access-token-file token");
    session.run("acquire, denied", "acquire b --access-token-file token");
    block_until("the refusal is in the audit log", || {
        session
            .shell
            .audit_lines("audit")
            .iter()
            .any(|line| line["kind"] == "refused_call")
    });
    session.add_audit_lines("audit", &["operator_call", "refused_call"]);
    assert_nothing_vanished("json-access.txt", &session.offered);
}

#[test]
fn benchmarks_keep_their_fields() {
    let mut session = Session::start(shell(), "");
    let http = session.addresses["http"].clone();
    for scenario in [
        "acquire-release -c 1 --warm-up 0s -d TIME",
        "handover --clients 2 --warm-up 0s -d TIME",
        "keep-alive --streams 1 --in-flight 1 --warm-up 0s -d TIME",
        "hold --leases 1 --streams 1 --beside 0s -d TIME",
        "expire --leases 1 --streams 1 --renewers 1 --acquirers 1 --ttl TIME",
        "churn --cycles 1 --watches 1 --waits 1 --rounds 1 --streams 1",
    ] {
        let name = scenario.split(' ').next().unwrap();
        // A run must be long enough for this machine to complete a call.
        let report = ["100ms", "1s", "10s"].into_iter().find_map(|time| {
            let scenario = scenario.replace("TIME", time);
            let line =
                format!("bench {scenario} --prefix {name}{time} --metrics {http} --output json");
            let output = session.shell.command(&line).output().unwrap();
            println!("{line}: {output:?}");
            let report = output
                .status
                .success()
                .then(|| parse(str::from_utf8(&output.stdout).unwrap()));
            report.filter(|report| report["operations"] != 0)
        });
        session
            .offered
            .add_json(&format!("bench {name}"), &report.unwrap());
    }
    assert_nothing_vanished("json-bench.txt", &session.offered);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_probe_keeps_its_checks_and_fields() {
    let (shell, mut offered) = (shell(), Inventory::default());
    // `restart` cannot run without a command.
    let mut strict = "--strict".to_owned();
    for line in shell.text("guard probe --list-checks").lines() {
        let check = line.split(' ').next().unwrap();
        offered.add("checks", check);
        if !["first-token", "restart"].contains(&check) {
            strict += &format!(" --skip {check}");
        }
    }
    let unguarded = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (answers, hangs) = (
        unguarded.local_addr().unwrap(),
        silent.local_addr().unwrap(),
    );
    let service = axum::Router::new().fallback(async |body: String| body);
    tokio::spawn(axum::serve(unguarded, service).into_future());
    for (subject, address, options) in [
        ("kept", answers, "--only first-token"),
        ("broken", answers, "--only stale-token"),
        ("incomplete", answers, &strict),
        ("stopped", hangs, "--only first-token --timeout 100ms"),
    ] {
        let line = format!("guard probe http://{address}/{{resource}} {options} --output json");
        let output = shell.command(&line).output().unwrap();
        println!("{line}: {output:?}");
        offered.add(subject, format!("exit={}", output.status.code().unwrap()));
        offered.add_json(subject, &parse(str::from_utf8(&output.stdout).unwrap()));
    }
    assert_nothing_vanished("json-probe.txt", &offered);
}
