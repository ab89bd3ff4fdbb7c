//! `fencepost cluster init` and `bundle`. `tests/deploy/machines` installs the bundles.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;
use std::{fs, io, path::Path};

use fencepost_testing::{releases::recorded, scratch};

use crate::secured_node::expect;
use crate::{Run, binary, finish};

const INIT: &str = "cluster init --issuer prod a.test b.test c.test";

async fn run(directory: &Path, command: &str, code: i32) -> Run {
    let run = finish(binary().current_dir(directory).args(command.split(' '))).await;
    assert_eq!(run.code, Some(code), "{command}: {}", run.stderr);
    run
}

/// Returns all files of the cluster's directory. A tar archive of text files is text, too.
fn files(parent: &Path) -> BTreeMap<String, String> {
    let entries = fs::read_dir(parent.join("prod")).unwrap().flatten();
    let read = |it: fs::DirEntry| {
        (
            it.file_name().into_string().unwrap(),
            fs::read_to_string(it.path()).unwrap(),
        )
    };
    entries.map(read).collect()
}

fn settings(bundle: &str) -> toml::Table {
    let mut archive = tar::Archive::new(bundle.as_bytes());
    let mut entries = archive.entries().unwrap().flatten();
    let entry = entries.find(|it| it.path().unwrap().ends_with("node.toml"));
    io::read_to_string(entry.unwrap()).unwrap().parse().unwrap()
}

#[tokio::test]
async fn a_bundle_has_no_secret_but_the_key_of_its_node() {
    let parent = scratch::in_memory();
    let printed = run(parent.path(), INIT, 0).await;
    assert_eq!(printed.stderr, "");
    let next = "fencepost cluster form --dir prod";
    for part in [
        next,
        "Back up prod",
        "b.test.pem  until 20",
        "prod/b.test.tar",
    ] {
        assert!(printed.stdout.contains(part), "{}", printed.stdout);
    }
    let files = files(parent.path());
    let bundle = &files["b.test.tar"];
    assert!(bundle.contains(&files["b.test-key.pem"]));
    assert_eq!(bundle.matches("BEGIN PRIVATE KEY").count(), 1);
    let token = files["app.token"].trim();
    assert!(!bundle.contains(token) && !printed.stdout.contains(token));
    // Without this mark, the installer of 0.2.0 lets the node form a cluster.
    assert!(bundle.contains("fencepost-formed"));
    let settings = settings(bundle);
    assert_eq!(settings["join"], true.into());
    assert_eq!(settings["advertise"], "b.test:7100".into());
    assert!(!settings.contains_key("insecure"));
    for name in files.keys().map(String::as_str).chain(["."]) {
        let found = parent.path().join("prod").join(name).metadata().unwrap();
        assert_eq!(found.permissions().mode() & 0o077, 0, "{name}");
    }
}

#[tokio::test]
async fn only_the_named_hosts_avoid_leading() {
    let parent = scratch::in_memory();
    run(parent.path(), INIT, 0).await;
    let original = files(parent.path())["settings.toml"].clone();
    let bundle = async |value: &str, code| {
        let text = format!("{original}avoid_leading = {value}\n");
        fs::write(parent.path().join("prod/settings.toml"), text).unwrap();
        run(parent.path(), "cluster bundle --dir prod", code).await
    };
    for value in [r#"["c.test"]"#, r#""C.Test""#] {
        bundle(value, 0).await;
        let files = files(parent.path());
        assert_eq!(settings(&files["c.test.tar"])["avoid_leading"], true.into());
        assert!(!settings(&files["a.test.tar"]).contains_key("avoid_leading"));
    }
    for value in ["true", "[3]", r#"["d.test"]"#] {
        let error = bundle(value, 2).await.stderr;
        assert!(error.contains(r#"avoid_leading = ["c.test"]"#), "{error}");
    }
}

#[tokio::test]
async fn hosts_work_as_people_type_them() {
    let parent = scratch::in_memory();
    run(
        parent.path(),
        "cluster init --issuer prod A.Test.,10.0.0.2 [2001:DB8::3]",
        0,
    )
    .await;
    let settings = settings(&files(parent.path())["a.test.tar"]);
    assert_eq!(settings["listen"], "[::]:7100".into());
    let peers = ["1", "2", "3"].map(|id| settings["peers"][id].as_str().unwrap());
    assert_eq!(
        peers,
        ["a.test:7200", "10.0.0.2:7200", "[2001:db8::3]:7200"]
    );
}

#[tokio::test]
async fn bad_input_creates_nothing() {
    let parent = scratch::in_memory();
    run(parent.path(), "cluster init --issuer dev a", 2).await;
    for (arguments, error) in [
        ("a b", "1, 3 or 5 hosts, not 2"),
        ("a b A", "listed twice"),
        ("a b c:7200", "without a port"),
        ("a b ../c", "between dots"),
        ("a b ca", "another file"),
        ("a b localhost", "cannot reach"),
        ("https://a", "without a scheme"),
        ("0.0.0.0", "cannot connect"),
        ("a --days 0", "--days"),
        ("a --endpoints b:1", "does not connect"),
    ] {
        let command = format!("cluster init --issuer prod {arguments}");
        run(parent.path(), &command, 2).await.assert_reports(error);
        assert_eq!(parent.path().read_dir().unwrap().count(), 0, "{arguments}");
    }
}

#[tokio::test]
async fn repeats_and_mistakes_change_no_file() {
    let parent = scratch::in_memory();
    let path = parent.path();
    run(path, INIT, 0).await;
    let first = files(path);
    run(path, INIT, 2).await.assert_reports("exists already");
    run(path, "cluster bundle --dir prod --add a.test", 0).await;
    run(path, "cluster bundle --dir prod --renew --remove d.test", 2).await;
    run(
        path,
        "cluster bundle --dir prod --remove a.test,b.test,c.test",
        2,
    )
    .await;
    run(path, "cluster bundle --dir prod --days 30", 2).await;
    assert_eq!(files(path), first);
    for (file, line, error) in [
        ("settings.toml", "heartbeet = \"1s\"", "`heartbeat`"),
        ("settings.toml", "join = false", "remove `join`"),
        ("access.toml", "operate = 7", "access.toml"),
    ] {
        let edited = path.join("prod").join(file);
        fs::write(&edited, first[file].clone() + line).unwrap();
        let refused = run(path, "cluster bundle --dir prod --renew --add d.test", 2).await;
        refused.assert_reports(error);
        fs::write(&edited, &first[file]).unwrap();
        assert_eq!(files(path), first, "{line}");
    }
    fs::write(path.join("prod/settings.toml"), "issuer = 'other'").unwrap();
    let refused = run(path, "cluster bundle --dir prod", 2).await;
    refused.assert_reports("can never change");
}

#[tokio::test]
async fn later_bundles_keep_the_ca_the_token_and_added_names() {
    let parent = scratch::in_memory();
    let path = parent.path();
    run(path, INIT, 0).await;
    run(path, "cert node b.test locks.test --dir prod --force", 0).await;
    let first = files(path);
    let edited = format!(
        "\u{feff}{}",
        first["settings.toml"]
            .replace('\n', "\r\n")
            .replace("7200", "8200")
    );
    fs::write(path.join("prod/settings.toml"), edited).unwrap();
    run(
        path,
        "cluster bundle --dir prod --renew --add d.test --remove a.test",
        0,
    )
    .await;
    let later = files(path);
    for name in ["ca.pem", "ca-key.pem", "app.token"] {
        assert_eq!(later[name], first[name]);
    }
    for name in ["ops.pem", "b.test.pem", "b.test-key.pem"] {
        assert_ne!(later[name], first[name]);
    }
    assert!(!later.keys().any(|name| name.starts_with("a.test")));
    assert!(later["app.env"].contains("=b.test:7100,c.test:7100,d.test:7100\n"));
    assert_eq!(
        settings(&later["d.test.tar"])["peers"]["4"],
        "d.test:8200".into()
    );
    let shown = run(&path.join("prod"), "cert show b.test.pem", 0).await;
    assert!(
        shown.stdout.contains("b.test, locks.test"),
        "{}",
        shown.stdout
    );
}

#[tokio::test]
async fn a_file_that_is_no_complete_bundle_is_not_installed() {
    let parent = scratch::in_memory();
    run(parent.path(), INIT, 0).await;
    let files = files(parent.path());
    let bundle = &files["a.test.tar"];
    let cut = &bundle[..bundle.rfind("-----END").unwrap()];
    for text in ["", cut, &files["ca-key.pem"]] {
        fs::write(parent.path().join("bad.tar"), text).unwrap();
        let refused = run(parent.path(), "cluster install bad.tar", 2).await;
        refused.assert_reports("not a complete bundle");
    }
}

#[tokio::test]
async fn each_certificate_of_the_directory_is_reported() {
    let parent = scratch::in_memory();
    let path = parent.path();
    run(path, INIT, 0).await;
    let client = "cert client billing.internal --out billing --dir prod --force";
    run(path, &format!("{client} --days 5"), 0).await;
    let renewed = run(path, "cluster bundle --dir prod --renew", 0).await;
    let (_, table) = renewed.stdout.split_once("certificates:\n").unwrap();
    let rows = table.lines().take_while(|line| line.starts_with(' '));
    let names = Vec::from_iter(rows.map(|row| row.split_whitespace().next().unwrap()));
    let ends = (names[0], names[names.len() - 1], names.len());
    assert_eq!(ends, ("billing.pem", "ca.pem", 6), "{table}");
    let warning = "fencepost: warning: prod/billing.pem: it expires soon: replace it\n";
    assert_eq!(renewed.stderr, warning);

    run(path, client, 0).await;
    assert_eq!(run(path, "cluster bundle --dir prod", 0).await.stderr, "");
    let both = "fencepost cert ca --dir new; cat new/ca.pem >>ca.pem; cp new/ca-key.pem .; fencepost cluster bundle --renew";
    let only_new = "cp new/ca.pem .; fencepost cluster bundle";
    let steps = [
        (both, 0, "billing.pem: it has another CA"),
        (only_new, 0, "billing.pem: its CA is not in ca.pem"),
        ("fencepost cluster bundle | grep -c 'are valid'", 1, "0"),
    ];
    expect(path, "cd prod", &steps).await;
}

#[tokio::test]
async fn a_file_that_a_check_cannot_read_is_a_warning() {
    let parent = scratch::in_memory();
    run(parent.path(), INIT, 0).await;
    let steps = [
        (
            "echo damaged >a.test.tar; fencepost cluster bundle",
            0,
            "a.test.tar is not a complete bundle",
        ),
        (
            "echo damaged >billing.pem; fencepost cluster bundle",
            0,
            "billing.pem: it contains no certificate",
        ),
    ];
    expect(parent.path(), "cd prod", &steps).await;
}

#[tokio::test]
async fn a_changed_list_of_hosts_leads_to_the_steps_for_resizing() {
    let parent = scratch::in_memory();
    run(parent.path(), INIT, 0).await;
    for option in ["--add", "--remove"] {
        let command = format!("cluster bundle --dir prod {option} d.test");
        let printed = run(parent.path(), &command, 0).await.stdout;
        assert!(printed.contains("docs/upgrading.md"), "{printed}");
    }
}

#[tokio::test]
async fn mistakes_with_the_directory_are_named() {
    let parent = scratch::in_memory();
    let start = format!("rm -rf prod; fencepost {INIT} >/dev/null; cd prod");
    let bundle = |edit| format!("{edit}; fencepost cluster bundle");
    let cases = [
        (
            bundle("sed -i s/test/other/ nodes.toml"),
            2,
            "a second cluster",
        ),
        (
            bundle("rm *.tar; sed -i s/test/other/ nodes.toml"),
            2,
            "a second cluster",
        ),
        (
            bundle("sed -i s/a.test/a.other/ nodes.toml"),
            0,
            "new        ./a.other.tar",
        ),
        (bundle("rm ?.test*.pem"), 0, "new        ./a.test.tar"),
        (bundle(": >nodes.toml"), 2, "nodes.toml lists no node"),
        (
            bundle("rm -f $(grep -v '#' .gitignore)"),
            2,
            "A clone from Git has no keys",
        ),
        (
            bundle("echo 'audit_log = \"/var/log/audit\"' >>settings.toml"),
            0,
            "under the systemd unit",
        ),
        ("fencepost list --dir .".to_owned(), 2, "ops.env"),
        (
            "fencepost cluster install a.test.tar --dir .".to_owned(),
            2,
            "takes no --dir",
        ),
    ];
    let cases = cases
        .each_ref()
        .map(|(script, code, part)| (script.as_str(), *code, *part));
    expect(parent.path(), &start, &cases).await;
}

#[tokio::test]
async fn git_ignores_each_secret() {
    let parent = scratch::in_memory();
    run(parent.path(), INIT, 0).await;
    let files = files(parent.path());
    let patterns = files[".gitignore"].lines();
    let ends = Vec::from_iter(patterns.filter_map(|line| line.strip_prefix('*')));
    // docs/locks-over-http.md puts an access token into such a file.
    assert!(ends.contains(&".header"));
    for (name, text) in &files {
        let is_secret = text.contains("PRIVATE KEY") || text.contains(files["app.token"].trim());
        let is_ignored = ends.iter().any(|end| name.ends_with(end));
        assert_eq!(is_ignored, is_secret || name.ends_with(".env"), "{name}");
    }
}

/// systemd takes only plain assignments, and dotenv libraries need `=` in each line. `tests/deploy/variables` runs those.
#[tokio::test]
async fn the_variables_of_a_caller_are_assigned_and_exported() {
    let parent = scratch::in_memory();
    run(parent.path(), INIT, 0).await;
    let assigned = "grep -c '^FENCEPOST_[A-Z_]*=' prod/app.env";
    let exported = ". prod/ops.env; . prod/app.env; echo $(env | grep '^FENCEPOST_.*=.' | cut -d= -f1 | sort).";
    let others = "grep -cvE '^#|^(export )?[A-Z_]+=' prod/app.env";
    let names = "FENCEPOST_ACCESS_TOKEN_FILE FENCEPOST_CA FENCEPOST_ENDPOINTS.";
    expect(
        parent.path(),
        "",
        &[(assigned, 0, "3"), (exported, 0, names), (others, 1, "0")],
    )
    .await;
}

#[tokio::test]
async fn the_directory_and_the_bundles_of_each_release_are_still_read() {
    for archive in recorded("cluster-directory.tar.gz") {
        let parent = scratch::in_memory();
        let path = parent.path();
        let archive = flate2::read::GzDecoder::new(fs::File::open(archive).unwrap());
        tar::Archive::new(archive).unpack(path).unwrap();
        let released = files(path);
        let updated = run(path, "cluster bundle --dir prod", 0).await;
        assert_eq!(updated.stdout.matches("unchanged").count(), 3);
        assert_eq!(updated.stderr, "");
        run(path, "cluster bundle --dir prod --renew --add d.test", 0).await;
        let later = files(path);
        for name in ["ca.pem", "access.toml", "settings.toml", "app.token"] {
            assert_eq!(later[name], released[name]);
        }
    }
}
