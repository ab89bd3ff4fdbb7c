//! Checks `docs/guards/redis.md`: with the guard's script, its commands and programs print what it says.

use std::{fs, path::Path, process::Command};

use fencepost_guards::{Refusal, fenced::FencedResource, redis::RedisStore};
use fencepost_testing::{
    binary,
    databases::{Durability, Redis},
    markdown::blocks_in,
    python,
    releases::recorded,
};

use crate::{
    fixtures::{Judged as _, issuer, resource, rules, sequencer_for, token},
    stores::connect,
};

const PROJECT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
/// The script that the page links to.
const SCRIPT: &str = include_str!("../../src/guards/redis/fenced.lua");
const PAGE: &str = include_str!("../../docs/guards/redis.md");

/// A server, and a directory with the files that a reader of the page saves.
struct Reader {
    server: Redis,
    directory: tempfile::TempDir,
}

impl Reader {
    fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let recipe = include_str!("../../examples/recipes/redis_fenced.py");
        fs::write(directory.path().join("redis_fenced.py"), recipe).unwrap();
        fs::write(directory.path().join("fenced.lua"), SCRIPT).unwrap();
        let server = Redis::start(Durability::None);
        let reader = Self { server, directory };
        reader.shell("fencepost guard redis --prefix shop: > fenced-commands.lua");
        reader
    }

    fn stdout(&self, command: &mut Command) -> String {
        let output = command.current_dir(&self.directory).output().unwrap();
        let stdout = String::from_utf8(output.stdout).unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{stdout}{stderr}");
        stdout
    }

    fn shell(&self, script: &str) -> String {
        let client = format!("redis-cli -s '{}'", self.server.socket().display());
        let script = script.replace("redis-cli", &client);
        let stdout = self.stdout(binary::shell("bash").args(["-ec", &script]));
        stdout.trim_end().to_owned()
    }

    fn python(&self, arguments: &[&str]) -> String {
        let requirements = Path::new(PROJECT).join("tests/guards/redis-py.txt");
        let python = python::python("redis-python", &requirements);
        let mut python = binary::shell(python.to_str().unwrap());
        let url = format!("unix://{}", self.server.socket().display());
        self.stdout(
            python
                .env("FENCEPOST_TEST_REDIS", url)
                .arg("-B")
                .args(arguments),
        )
    }

    /// Types the page's commands with these options of `redis-cli`, and compares their output.
    fn follow_page(&self, options: &str) {
        let [block] = blocks_in(PAGE, "console").try_into().unwrap();
        assert!(block.contains("FENCESTALE"));
        for step in block.split("$ ").skip(1) {
            let (command, expected) = step.split_once('\n').unwrap();
            let command = command.replace("redis-cli", &format!("redis-cli {options}"));
            assert_eq!(self.shell(&command), expected.trim_end(), "{command}");
        }
    }
}

#[test]
fn the_rights_of_the_page_are_enough_and_a_missing_one_changes_nothing() {
    let reader = Reader::start();
    let (_, list) = PAGE.split_once("With ACLs, grant").unwrap();
    let (list, for_rust) = list.split_once('.').unwrap().0.split_once(';').unwrap();
    let set_rights = |rights: &str| {
        assert_eq!(
            reader.shell(&format!("redis-cli ACL SETUSER app {rights}")),
            "OK"
        )
    };
    let grant = |list: &str| {
        for command in list.split('`').skip(1).step_by(2) {
            set_rights(&format!("'+{}'", command.replace(' ', "|")));
        }
    };
    let user = "--user app --pass any";
    let eval = |arguments: &str| reader.shell(&format!("redis-cli {user} --eval {arguments}"));
    set_rights("on nopass allkeys +HGET +DEL");
    grant(list);
    reader.follow_page(user);

    let forbidden =
        eval("fenced-commands.lua {shop:a}:fencing order , prod a 1 2 DEL order 2 INCR order");
    assert!(forbidden.contains("(INCR): the ACL"), "{forbidden}");
    // The page of 0.1.4 did not name these.
    set_rights("-HKEYS -HDEL '-COMMAND|INFO'");
    let keys = "{shop:order-locks%2F163}:fencing order:1234";
    let next_holder = format!("fenced-commands.lua {keys} , prod order-locks/163 132");
    let read = format!("{next_holder} ONCE job 1 3 HGET order:1234 state");
    assert_eq!(eval(&read), "paid");
    set_rights("-INFO");
    let unchecked = eval("fenced-commands.lua {shop:a}:fencing order , prod a 1 2 DEL order");
    assert!(unchecked.contains("allow INFO"), "{unchecked}");
    assert_eq!(reader.shell("redis-cli HGET order:1234 state"), "paid");

    grant(for_rust);
    assert_eq!(
        eval("fenced.lua {a}:fencing a , prod 5 again x"),
        "admitted"
    );
    assert_eq!(
        eval("fenced.lua {a}:fencing a , prod 4 again x"),
        "stale\n5"
    );
    assert_eq!(
        eval("fenced.lua {a}:fencing a , test 6 again x"),
        "foreign\nprod"
    );
}

#[test]
fn the_example_of_the_help_works() {
    let reader = Reader::start();
    let help = reader.shell("fencepost guard redis --help");
    assert_eq!(reader.shell(help.split_once("Example:").unwrap().1), "1");
}

#[tokio::test]
async fn the_commands_of_the_page_print_what_it_says() {
    let reader = Reader::start();
    reader.follow_page("");
    let server = &reader.server;
    // These are also the guard's keys, for the resource that the page names.
    let store = RedisStore::open(connect(&server.url()).await, "shop:").await;
    let lock = resource("order-locks/163");
    let (_, mark) = store.unwrap().read(&lock).await.unwrap().unwrap();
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

#[test]
fn the_printed_script_passes_its_tests_through_the_pages_python() {
    let tests = format!("{PROJECT}/tests/guards/redis_commands.py");
    Reader::start().python(&["-m", "pytest", "-p", "no:cacheprovider", &tests]);
}

/// Writes to each resource under one token and prints the result.
const WRITE: &str = r#"
import os, sys, types, redis
from redis_fenced import fenced, tag

client = redis.Redis.from_url(os.environ["FENCEPOST_TEST_REDIS"], socket_timeout=60)
for resource in sys.argv[3:]:
    lease = types.SimpleNamespace(issuer=sys.argv[1], resource=resource, token=sys.argv[2])
    key = tag(resource)[1:-1]
    try:
        fenced(client, lease, [key], ["SET", key, "python"])
        print("admitted")
    except redis.ResponseError as refusal:
        print(str(refusal).split()[0])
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
    let reader = Reader::start();
    let server = &reader.server;
    let write =
        |by: &str, token: &str| reader.python(&[&["-c", WRITE, by, token], &NAMES[..]].concat());
    let all = |word: &str| format!("{word}\n").repeat(NAMES.len());
    let first = write("bank", "5");
    assert_eq!(first, all("admitted"));

    let store = RedisStore::open(connect(&server.url()).await, "shop:").await;
    let fenced = FencedResource::new(store.unwrap(), rules());
    for name in NAMES {
        let (resource, by) = (resource(name), |token| sequencer_for("bank", name, token));
        let late = fenced.apply(&resource, b"rust", &by(4)).await.verdict();
        let (presented, required) = (token(4), token(5));
        let stale = Err(Refusal::Stale {
            presented,
            required,
        });
        assert_eq!(late, stale, "{name}");
        let (value, _) = fenced.store().read(&resource).await.unwrap().unwrap();
        assert_eq!(value.as_deref(), Some(&b"python"[..]), "{name}");
        let newer = fenced.apply(&resource, b"rust", &by(6)).await.verdict();
        assert_eq!(newer, Ok(()), "{name}");
    }
    assert_eq!(write("bank", "5"), all("FENCESTALE"));
    assert_eq!(write("other", "7"), all("FENCEFOREIGN"));
    assert_eq!(write("bank", "6"), all("admitted"));
}

/// The script of a release may stay in use beside today's.
#[tokio::test]
async fn todays_guards_share_their_marks_with_the_scripts_of_releases() {
    for released in recorded("redis-commands.lua") {
        let reader = Reader::start();
        let remembers_calls = fs::read_to_string(&released).unwrap().contains("'ONCE'");
        fs::copy(released, reader.directory.path().join("released.lua")).unwrap();
        let (old, new) = ("released.lua", "fenced-commands.lua");
        let call = |script: &str, arguments: &str| {
            let keys = "{shop:orders%2F42}:fencing count";
            reader.shell(&format!(
                "redis-cli --eval {script} {keys} , prod orders/42 {arguments} 2 INCR count"
            ))
        };
        assert_eq!(call(old, "7"), "1");
        assert!(call(new, "6").starts_with("FENCESTALE"));
        assert_eq!(call(new, "7"), "2");
        assert_eq!(call(new, "8 ONCE job 1"), "3");
        assert!(call(old, "7").starts_with("FENCESTALE"));
        assert_eq!(call(old, "9"), "4");
        if remembers_calls {
            assert_eq!(call(old, "9 ONCE job 2"), "5");
            assert_eq!(call(new, "9 ONCE job 2"), "5");
        }

        let store = RedisStore::open(connect(&reader.server.url()).await, "shop:").await;
        let read = store.unwrap().read(&resource("orders/42")).await.unwrap();
        let (_, mark) = read.unwrap();
        assert_eq!((mark.issuer, mark.token), (issuer("prod"), token(9)));
    }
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
