//! Audit logs in all the states in which an operator may find them.

use std::{
    fs,
    io::Write,
    ops::RangeInclusive,
    time::{Duration, UNIX_EPOCH},
};

use fencepost_testing::scratch;
use flate2::{Compression, write::GzEncoder};
use serde_json::{Value, json};

use crate::{Run, binary, finish};

/// The events of `jobs` by log index: name, holder and token. The time of an entry is 100 s times its index.
const EVENTS: [(u64, &str, &str, u64); 7] = [
    (2, "granted", "anna", 102),
    (6, "renewed", "anna", 102),
    (10, "released", "anna", 102),
    (14, "granted", "ben", 114),
    (18, "expired", "ben", 114),
    (22, "granted", "cleo", 122),
    (26, "renewed", "cleo", 122),
];

fn time(seconds: u64) -> String {
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_secs(seconds)).to_string()
}

fn entry(index: u64, written_at: u64) -> Value {
    let event = EVENTS.iter().find(|(at, ..)| *at == index);
    let event = match event {
        Some((_, event, holder, token)) => {
            json!({"event": event, "resource": "jobs", "holder": holder, "token": token.to_string()})
        }
        // Some of these lines contain the name of the resource.
        None if index.is_multiple_of(7) => {
            json!({"event": "granted", "resource": "jobs/2", "holder": "jobs", "token": "1"})
        }
        None => json!({"event": "granted", "resource": "other", "holder": "me", "token": "1"}),
    };
    json!({"v": 1, "kind": "entry", "index": index, "at": time(written_at), "events": [event]})
}

/// Lines of a current node, which wrote them much later.
fn lines(indexes: RangeInclusive<u64>) -> String {
    let line = |index| {
        let mut line = entry(index, 9_000);
        line["proposed_at"] = json!(time(index * 100));
        format!("{line}\n")
    };
    indexes.map(line).collect()
}

/// Lines of an old node, which wrote them on time or after a restart.
fn old_lines(indexes: RangeInclusive<u64>, restart: Option<u64>) -> String {
    let line = |index| format!("{}\n", entry(index, restart.unwrap_or(index * 100)));
    indexes.map(line).collect()
}

fn start(index: u64, at: u64, cluster: u8) -> String {
    let cluster = format!("{cluster:032x}");
    let line =
        json!({"v": 1, "kind": "start", "index": index, "at": time(at), "cluster_id": cluster});
    format!("{line}\n")
}

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

async fn run(files: &[impl AsRef<[u8]>], args: &[&str]) -> Run {
    let dir = scratch::in_memory();
    let mut command = binary();
    command.arg("history").args(args).arg("--audit-log");
    for (number, content) in files.iter().enumerate() {
        let path = dir.path().join(format!("audit.{number}"));
        fs::write(&path, content).unwrap();
        command.arg(path);
    }
    finish(&mut command).await
}

async fn history(files: &[impl AsRef<[u8]>], args: &[&str]) -> Value {
    let run = run(files, &[&["jobs", "-o", "json"], args].concat()).await;
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    run.json()
}

/// Describes a time as `at 200`, in seconds.
fn describe(time: &Value) -> String {
    let Some((field, ms)) = time.as_object().and_then(|time| time.iter().next()) else {
        return "-".to_owned();
    };
    let kind = field.strip_suffix("_unix_ms").unwrap();
    format!("{kind} {}", ms.as_u64().unwrap() / 1_000)
}

fn grants(history: &Value) -> Vec<String> {
    let line = |grant: &Value| {
        let text = |field: &str| grant[field].as_str().unwrap();
        let (from, to) = (describe(&grant["from"]), describe(&grant["to"]));
        format!("{}, {from}, {to}, {}", text("holder"), text("how"))
    };
    history["grants"]
        .as_array()
        .unwrap()
        .iter()
        .map(line)
        .collect()
}

const ANNA: &str = "anna, at 200, at 1000, released";
const BEN: &str = "ben, at 1400, at 1800, expired";
const CLEO: &str = "cleo, at 2200, -, unknown";

#[tokio::test]
async fn overlapping_files_in_any_order_show_each_grant_once() {
    let refusal = json!({"v": 1, "kind": "refused_call", "at": time(1), "resource": "jobs"});
    let replayed = format!(
        "{}{refusal}\n{}{}",
        lines(12..=20),
        start(8, 9_000, 1),
        lines(9..=21)
    );
    let torn = lines(19..=30) + &lines(22..=22)[..90];
    let mut files = [
        gzip(&lines(1..=11)),
        replayed.into(),
        torn.into(),
        Vec::new(),
    ];
    for _ in 0..files.len() {
        files.rotate_left(1);
        let history = history(&files, &[]).await;
        assert_eq!(grants(&history), [ANNA, BEN, CLEO]);
        assert_eq!(history["complete_since_unix_ms"], 100_000);
        assert_eq!(describe(&history["last_entry"]), "at 3000");
        assert_eq!(
            (&history["gaps"], &history["damaged_lines"]),
            (&json!([]), &json!(1))
        );
    }
}

#[tokio::test]
async fn a_missing_file_is_a_gap_and_leaves_times_unknown() {
    let files = [lines(3..=16), lines(23..=30)];
    let all = history(&files, &[]).await;
    let expected = [
        "anna, before 300, at 1000, released",
        "ben, at 1400, before 2300, unknown",
        "cleo, before 2300, -, unknown",
    ];
    assert_eq!(grants(&all), expected);
    let gap =
        json!({"entries": 6, "from": {"at_unix_ms": 1_600_000}, "to": {"at_unix_ms": 2_300_000}});
    assert_eq!(all["gaps"], json!([gap]));
    assert_eq!(
        history(&files, &["--since", &time(2_400)]).await["gaps"],
        json!([])
    );
    let text = run(&files, &["jobs"]).await.stdout;
    for part in [
        "102    before 1970-01-01T00:05:00.000Z",
        "not in the logs  cleo",
        "The logs reach from 1970-01-01T00:05:00.000Z to 1970-01-01T00:50:00.000Z.",
        "An earlier grant is missing if",
        "They lack 6 lines between",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let two_clusters = [start(0, 1, 1) + &lines(1..=9), start(0, 9_000, 2)];
    assert_eq!(history(&two_clusters, &[]).await["gaps"], Value::Null);
}

#[tokio::test]
async fn a_snapshot_shows_a_holder_whose_grant_is_in_no_line() {
    let held = json!([{"resource": "jobs", "holder": "ben", "token": "114"}]);
    let snapshot =
        json!({"v": 1, "kind": "snapshot", "index": 15, "at": time(1_550), "grants": held});
    let file = format!("{}{snapshot}\n{}", lines(1..=11), lines(16..=17));
    let history = history(&[file], &[]).await;
    assert_eq!(grants(&history), [ANNA, "ben, before 1550, -, unknown"]);
    assert_eq!(history["gaps"][0]["entries"], 4);
}

#[tokio::test]
async fn the_time_of_a_restart_is_not_taken_for_that_of_an_old_line() {
    let restarted =
        start(0, 2_050, 1) + &old_lines(1..=20, Some(2_051)) + &old_lines(21..=30, None);
    let expected = [
        "anna, before 2051, before 2051, released",
        "ben, before 2051, before 2051, expired",
        "cleo, logged 2200, -, unknown",
    ];
    assert_eq!(grants(&history(&[&restarted], &[]).await), expected);

    let files = [restarted, old_lines(1..=20, None), lines(14..=14)];
    let expected = [
        "anna, logged 200, logged 1000, released",
        "ben, at 1400, logged 1800, expired",
        "cleo, logged 2200, -, unknown",
    ];
    assert_eq!(grants(&history(&files, &[]).await), expected);
    let text = run(&files, &["jobs"]).await.stdout;
    assert!(
        text.contains("  ~1970-") && text.contains("\n~ is when"),
        "{text}"
    );
}

#[tokio::test]
async fn a_period_has_the_grants_that_overlap_it() {
    let files = [lines(15..=30), lines(1..=14)];
    for (since, until, limit, expected, more) in [
        (300, 400, "9", &[ANNA][..], false),
        (1_100, 1_300, "9", &[], false),
        (1_000, 1_400, "2", &[ANNA, BEN], false),
        (0, 1_500, "1", &[BEN], true),
        (1_100, 9_000, "2", &[BEN, CLEO], false),
        (0, 9_000, "2", &[BEN, CLEO], true),
    ] {
        let args = [
            "--since",
            &time(since),
            "--until",
            &time(until),
            "--limit",
            limit,
        ];
        let history = history(&files, &args).await;
        assert_eq!(grants(&history), expected, "{args:?}");
        assert_eq!(history["more"], more, "{args:?}");
    }
}

/// Lines of an old node, in which the entry 2n grants the token n to `hn`, and the next one releases it. An entry is
/// written at 100 s times its index, unless it is `late`.
fn busy_lines(indexes: RangeInclusive<u64>, late: Option<u64>) -> String {
    let line = |index: u64| {
        let event = json!({
            "event": if index.is_multiple_of(2) { "granted" } else { "released" },
            "resource": "jobs",
            "holder": format!("h{}", index / 2),
            "token": (index / 2).to_string(),
        });
        let at = time(late.unwrap_or(index * 100));
        format!(
            "{}\n",
            json!({"v": 1, "kind": "entry", "index": index, "at": at, "events": [event]})
        )
    };
    indexes.map(line).collect()
}

#[tokio::test]
async fn late_and_repeated_lines_do_not_displace_the_grants_of_a_period() {
    let replayed = start(1, 900_000, 1) + &busy_lines(2..=2_500, Some(900_001));
    let behind = busy_lines(2..=20, Some(9_000));
    let period = ["--since", &time(550), "--until", &time(850), "--limit", "2"];
    for other in [replayed, behind] {
        let mut files = [busy_lines(2..=20, None), other];
        for _ in 0..files.len() {
            files.reverse();
            let history = history(&files, &period).await;
            let expected = [
                "h3, logged 600, logged 700, released",
                "h4, logged 800, logged 900, released",
            ];
            assert_eq!(grants(&history), expected);
            assert_eq!([&history["more"], &history["more_undated"]], [false, false]);
        }
    }
}

#[tokio::test]
async fn a_period_says_if_grants_of_unknown_times_are_left_out() {
    let replayed = start(1, 900_000, 1) + &busy_lines(2..=2_500, Some(900_001));
    let text = run(&[replayed], &["jobs", "--until", &time(850)])
        .await
        .stdout;
    assert!(
        text.contains("\nNewer grants of unknown times are left out"),
        "{text}"
    );
}

#[tokio::test]
async fn a_cluster_that_was_formed_anew_is_noticed_without_the_start_of_the_old_one() {
    for field in ["proposed_at", "at"] {
        let line = |index, at| {
            let mut line = entry(index, at);
            line[field] = json!(time(at));
            format!("{line}\n")
        };
        let old = line(900, 100) + &line(901, 200);
        let new = start(0, 5_000, 2) + &line(1, 6_000) + &line(2, 7_000);
        let history = history(&[old, new], &[]).await;
        assert_eq!(history["gaps"], Value::Null, "{field}");
        assert!(
            describe(&history["last_entry"]).ends_with(" 7000"),
            "{history}"
        );
    }
}

#[tokio::test]
async fn grants_of_two_clusters_with_one_token_are_not_merged() {
    let files = [lines(1..=5), lines(1..=12).replace("anna", "dora")];
    let run = run(&files, &["jobs"]).await;
    assert_eq!((run.code, run.stdout.as_str()), (Some(2), ""));
    run.assert_reports("the token 102 has two holders");
}

#[tokio::test]
async fn names_in_a_file_cannot_control_the_terminal() {
    let file = lines(1..=20)
        .replace("anna", r"an\u001b[2Jna")
        .replace("ben", r"b\u202een");
    let text = run(&[file], &["jobs"]).await.stdout;
    assert!(!text.contains(['\u{1b}', '\u{202e}']), "{text:?}");
    for part in [r"b\u{202e}en", "Skipped 3 damaged lines."] {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[tokio::test]
async fn names_with_escapes_are_found() {
    let file = lines(1..=12).replace("\"jobs\"", r#""a\"b\\\u00fc""#);
    let run = run(&[file], &["a\"b\\ü", "-o", "json"]).await;
    assert_eq!(grants(&run.json()), [ANNA]);
}

#[tokio::test]
async fn damage_is_counted_and_the_rest_is_read() {
    let mut cut = gzip(&lines(1..=12));
    cut.truncate(cut.len() - 4);
    let long = "x".repeat(5 << 20) + "\n" + &lines(13..=20);
    let history = history(&[cut, long.into()], &[]).await;
    assert_eq!(grants(&history), [ANNA, BEN]);
    assert_eq!(history["damaged_lines"], 2);
}

#[tokio::test]
async fn other_files_are_refused() {
    let newer = lines(1..=5) + &lines(6..=6).replace("\"v\":1", "\"v\":2");
    for (file, message) in [
        ("some\ntext\n", "audit.0 is not an audit log"),
        ("", "contain no entries"),
        (&newer, "audit.0 has lines of version 2"),
    ] {
        let run = run(&[file], &["jobs"]).await;
        assert_eq!((run.code, run.stdout.as_str()), (Some(2), ""));
        run.assert_reports(message);
    }
    let missing = crate::fencepost(&["history", "jobs", "--audit-log", "missing"]).await;
    assert_eq!(missing.code, Some(2));
    assert!(missing.stderr.contains("cannot read the audit log missing"));
}
