//! Checks `docs/guards/redis.md`: with the guard's script, its commands and programs print what it says.

use std::{
    fs,
    path::Path,
    process::{Command, Output},
};

use fencepost_guards::{Verdict, fenced::FencedResource, redis::RedisStore};
use fencepost_testing::{
    databases::{Durability, Redis},
    markdown::blocks_in,
    python,
};

use crate::{
    fixtures::{issuer, resource, rules, sequencer_for, token},
    stores::connect,
};

const PROJECT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
/// The script that the page links to.
const SCRIPT: &str = include_str!("../../src/guards/redis/fenced.lua");
const PAGE: &str = include_str!("../../docs/guards/redis.md");

/// Each `$ command`, with its lines of output.
fn commands(block: &str) -> Vec<(Vec<&str>, Vec<&str>)> {
    let mut commands: Vec<(Vec<&str>, Vec<&str>)> = Vec::new();
    for line in block.lines() {
        match line.strip_prefix("$ ") {
            Some(command) => commands.push((command.split(' ').collect(), Vec::new())),
            None => commands.last_mut().unwrap().1.push(line),
        }
    }
    commands
}

fn stdout(output: &Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout.clone()).unwrap()
}

#[tokio::test]
async fn the_commands_of_the_page_print_what_it_says() {
    let server = Redis::start(Durability::None);
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("fenced.lua"), SCRIPT).unwrap();
    let [block] = blocks_in(PAGE, "console").try_into().unwrap();
    let commands = commands(block);
    assert!(commands.len() >= 5);
    for (words, expected) in commands {
        assert_eq!(words[0], "redis-cli");
        let output = Command::new("redis-cli")
            .arg("-s")
            .arg(server.socket())
            .args(&words[1..])
            .current_dir(directory.path())
            .output()
            .unwrap();
        let stdout = stdout(&output);
        let stdout: Vec<_> = stdout.lines().filter(|line| !line.is_empty()).collect();
        assert_eq!(stdout, expected, "{words:?}");
    }
    // These are also the guard's keys, for the resource that the page names.
    let store = RedisStore::open(connect(&server.url()).await, "shop:").await;
    let read = store.unwrap().read(&resource("orders/42")).await.unwrap();
    let (value, mark) = read.unwrap();
    assert_eq!(value.as_deref(), Some(&b"begun"[..]));
    assert_eq!((mark.issuer, mark.token), (issuer("prod"), token(131)));
}

/// The script compares tokens as digits, but refuses those above the highest possible token.
#[tokio::test]
async fn the_script_takes_no_token_above_the_highest() {
    let server = Redis::start(Durability::None);
    let mut redis = connect(&server.url()).await;
    let script = redis::Script::new(SCRIPT);
    let mut admit = async |digits: &str| -> redis::RedisResult<Vec<String>> {
        let mut call = script.key("{a}:fencing");
        call.key("a").arg("bank").arg(digits).arg("again");
        call.invoke_async(&mut redis).await
    };
    for digits in [
        "9223372036854775808",
        "9999999999999999999",
        "10000000000000000000",
        "99999999999999999999999",
        "0",
        "07",
        "-7",
        "7.0",
        "7e3",
        " 7",
        "7\n",
        "",
    ] {
        let refused = admit(digits).await.unwrap_err();
        assert_eq!(refused.code(), Some("FENCEARGS"), "{digits:?}: {refused}");
    }
    // None of the invalid tokens left a mark, and all valid ones are accepted.
    for digits in ["1", "9223372036854775806", "9223372036854775807"] {
        assert_eq!(admit(digits).await.unwrap(), ["admitted"], "{digits}");
    }
}

/// Runs the page's Python code, followed by this call, on the connection `client`.
fn python(server: &Redis, call: &str, arguments: &[&str]) -> Output {
    let requirements = Path::new(PROJECT).join("tests/guards/redis-py.txt");
    let python = python::python("redis-python", &requirements);
    let directory = tempfile::tempdir().unwrap();
    let (lua, program) = (
        directory.path().join("fenced.lua"),
        directory.path().join("page.py"),
    );
    fs::write(&lua, SCRIPT).unwrap();
    let [snippet] = blocks_in(PAGE, "python").try_into().unwrap();
    fs::write(&program, format!("{snippet}\n\nimport sys\n\n{call}")).unwrap();
    let mut command = Command::new(python);
    command
        .arg(&program)
        .arg(format!("unix://{}", server.socket().display()))
        .arg(&lua)
        .args(arguments);
    command.output().unwrap()
}

#[test]
fn the_pages_python_writes_and_is_refused_exactly() {
    // With either type of text that the client can return.
    for settings in ["", "?decode_responses=True"] {
        let server = Redis::start(Durability::None);
        let call = format!("main(sys.argv[1] + '{settings}', sys.argv[2])\n");
        let output = python(&server, &call, &[]);
        assert_eq!(
            stdout(&output),
            "token 9007199254740992 is stale: at least 9007199254740993 is required\nbegun\n"
        );
    }
}

/// Writes to each resource under one token and prints the result.
const WRITE: &str = r#"
client = redis.Redis.from_url(sys.argv[1])
with open(sys.argv[2]) as script:
    fenced = client.register_script(script.read())
for resource in sys.argv[5:]:
    try:
        fenced_set(fenced, "shop:", resource, "python", sys.argv[3], int(sys.argv[4]))
        print("admitted")
    except (Stale, PermissionError) as refused:
        print(type(refused).__name__)
"#;

#[tokio::test]
async fn the_pages_python_and_rust_fence_each_other() {
    const NAMES: [&str; 5] = [
        "orders/42",
        "a-b.c_d~e",
        "!\"#$%&'()*+,:;<=>?@[\\]^`{|}",
        "n\u{e4}chtlich, 100 %",
        "\u{1f980}",
    ];
    let server = Redis::start(Durability::None);
    let write = |by: &str, token: &str| {
        let arguments = [&[by, token], &NAMES[..]].concat();
        stdout(&python(&server, WRITE, &arguments))
    };
    let all = |word: &str| format!("{word}\n").repeat(NAMES.len());
    let first = write("bank", "5");
    assert_eq!(first, all("admitted"));

    let store = RedisStore::open(connect(&server.url()).await, "shop:").await;
    let fenced = FencedResource::new(store.unwrap(), rules());
    for name in NAMES {
        let (resource, by) = (resource(name), |token| sequencer_for("bank", name, token));
        let late = fenced.apply(&resource, b"rust", &by(4)).await.unwrap();
        let (presented, required) = (token(4), token(5));
        let stale = Verdict::Stale {
            presented,
            required,
        };
        assert_eq!(late, stale, "{name}");
        let (value, _) = fenced.store().read(&resource).await.unwrap().unwrap();
        assert_eq!(value.as_deref(), Some(&b"python"[..]), "{name}");
        let newer = fenced.apply(&resource, b"rust", &by(6)).await.unwrap();
        assert_eq!(newer, Verdict::Admitted, "{name}");
    }
    assert_eq!(write("bank", "5"), all("Stale"));
    assert_eq!(write("other", "7"), all("PermissionError"));
    assert_eq!(write("bank", "6"), all("admitted"));
}

/// The version on the page is the one with which this crate is built.
#[test]
fn the_page_names_the_version_of_the_crate_redis() {
    let manifest = fs::read_to_string(Path::new(PROJECT).join("src/guards/Cargo.toml")).unwrap();
    let version = manifest.split("\nredis = { version = \"").nth(1).unwrap();
    let version = version.split('"').next().unwrap();
    let expected = format!("redis = {{ version = \"{version}\"");
    assert!(PAGE.contains(&expected), "{expected}");
}
