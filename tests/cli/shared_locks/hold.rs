//! `hold --shared` and `hold --exclusive`, and the commands below them.

use fencepost_testing::binary;
use serde_json::{Value, json};

use super::expect_with_node;
use crate::fake_cluster::assert_says;
use crate::holding::node;
use crate::{fencepost, finish};

#[tokio::test]
async fn unfit_arguments_are_refused_with_the_reason_before_any_call() {
    let node = node().await;
    let long = format!("{} --shared", "x".repeat(150));
    let wide = format!("{} --exclusive", "\u{1f512}".repeat(149));
    for (options, reason) in [
        ("a --shared --exclusive", "cannot be used with"),
        ("a --shared --take-over -H me", "position in the order"),
        ("a --exclusive --take-over -H me", "position in the order"),
        ("--exclusive --resume -", "position in the order"),
        ("a --shared --slots 2", "always has 256 slots"),
        ("a b --exclusive", "several resources"),
        ("a --shared --at-least 1m", "from running again"),
        (long.as_str(), "149"),
        (wide.as_str(), "128 KiB"),
    ] {
        let line = format!("hold {options} --endpoints {} -- true", node.address);
        let run = fencepost(&Vec::from_iter(line.split(' '))).await;
        assert_says(&run, 125, reason);
    }
    assert_eq!(node.count("status") + node.count("acquire"), 0);
}

#[tokio::test]
async fn a_likely_mistake_gets_one_warning_and_the_command_runs() {
    let node = node().await;
    let slash = "the shared lock a/ ends with a slash, so it is a different lock from a\n";
    for (options, warning) in [
        ("a --exclusive --at-least 1s", "--at-least with --exclusive"),
        ("a/ --exclusive", slash),
        ("a/ --shared", slash),
        ("a/exclusive", "use `fencepost hold a --exclusive`"),
        ("b a/shared/7", "use `fencepost hold a --shared`"),
        ("a --exclusive", ""),
        ("a/ --at-least 1s", ""),
        ("a/exclusive --shared", ""),
        ("a/shared/256", ""),
    ] {
        let line = format!("hold {options} --endpoints {} -- echo runs", node.address);
        let run = fencepost(&Vec::from_iter(line.split(' '))).await;
        assert_eq!((run.code, run.stdout.as_str()), (Some(0), "runs\n"));
        // A warning has a second line with its remedy. The library's own warning would be a third.
        let lines = if warning.is_empty() { 0 } else { 2 };
        assert!(
            run.stderr.contains(warning) && run.stderr.lines().count() == lines,
            "{options}: {}",
            run.stderr
        );
    }
    let run = fencepost(&["acquire", "a/exclusive", "--endpoints", &node.address]).await;
    assert_says(&run, 0, "a part of the shared lock a");
}

#[tokio::test]
async fn a_plain_lock_around_the_exclusive_side_prevents_a_second_run_and_blocks_no_worker() {
    let script = "collect() {
            fencepost hold $R-collect --at-least 5m --conflict-exit-code 0 -- \\
                fencepost hold $R --exclusive --wait 10m -- echo collected
        }
        echo $({ collect; collect; fencepost hold $R --shared -- echo uploaded; } 2>&1 | tr '\\n' ,)";
    let script = format!("printf :; {script}");
    expect_with_node(&[(&script, 0, ":collected,uploaded,")]).await;
}

#[tokio::test]
async fn an_exclusive_command_gets_257_fences_and_no_single_token() {
    let node = node().await;
    // 149 characters and 360 bytes are near both limits.
    let name = "\u{20ac}".repeat(62) + "\u{e9}".repeat(87).as_str();
    let script = format!("fencepost hold outer -- fencepost hold {name} --exclusive -- env");
    let mut shell = binary::shell("sh");
    shell.args(["-c", &script]);
    shell.env("FENCEPOST_ENDPOINTS", &node.address);
    let run = finish(&mut shell.into()).await;
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    for single in ["TOKEN", "RESOURCE", "ISSUER", "SEQUENCER"] {
        let variable = format!("FENCEPOST_{single}=");
        assert!(!run.stdout.contains(&variable), "{variable}");
    }

    let mut resources = vec![format!("{name}/exclusive")];
    resources.extend((0..256).map(|slot| format!("{name}/shared/{slot}")));
    resources.sort();
    let token = node.releases()[0].token.to_string();
    let fence = |resource: &String| json!({"issuer": "test", "resource": resource, "token": token});
    let expected: Value = resources.iter().map(fence).collect();
    let mut lines = run.stdout.lines();
    let fences = lines.find_map(|line| line.strip_prefix("FENCEPOST_SEQUENCERS="));
    let fences: Value = serde_json::from_str(fences.unwrap()).unwrap();
    assert_eq!(fences, expected);
}

#[tokio::test]
async fn shared_commands_run_together_and_a_refusal_names_a_holder() {
    expect_with_node(&[
        (
            "export FENCEPOST_HOLDER=me
            fencepost hold $R --shared -- fencepost hold $R --shared -- fencepost inspect $R >table
            echo workers: $(grep -c 'working  shared/.* me:' table)",
            0,
            "workers: 2",
        ),
        (
            "fencepost hold $R-outer --exclusive -- fencepost hold $R --shared -- sh -ec '
                test -z \"$FENCEPOST_SEQUENCERS\"; echo ${FENCEPOST_RESOURCE#$R}'",
            0,
            "/shared/",
        ),
        (
            "take shared/3 ann; fencepost hold $R --exclusive -- true",
            123,
            "is held by ann",
        ),
        (
            "take exclusive ann; fencepost hold $R --shared --wait 1s -- true",
            123,
            "in time: it is held by ann",
        ),
        (
            "take exclusive ann; fencepost hold $R --exclusive --wait 1s -- true",
            123,
            "in time: it is held by ann",
        ),
        (
            "take shared/3 ann; fencepost hold $R --exclusive --wait 1s -o json -- true",
            123,
            r#""how":"waited_out","held_by":"ann""#,
        ),
        (
            "take shared/3 ann; fencepost hold $R --exclusive --conflict-exit-code 0 -- false
            fencepost inspect $R/exclusive",
            0,
            "/exclusive is free.",
        ),
        (
            "fencepost hold $R --shared -- fencepost hold $R --exclusive -- true",
            123,
            "cannot change sides",
        ),
    ])
    .await;
}

#[tokio::test]
async fn the_minimum_hold_applies_only_after_the_wait() {
    expect_with_node(&[
        (
            "fencepost hold $R --exclusive -H ann --at-least 10m -- true; fencepost hold $R --shared -- true",
            123,
            "is held by ann:",
        ),
        (
            "take shared/3 ann; fencepost hold $R --exclusive --at-least 10m --wait 1m -- true &
            has 'waiting  exclusive'; kill $!; wait $! || test $? = 143
            fencepost wait $R/exclusive --within 30s",
            0,
            "/exclusive is free.",
        ),
    ])
    .await;
}

#[tokio::test]
async fn neither_side_can_be_detached() {
    let scripts = [
        "fencepost hold $R --shared -- sh -c 'fencepost detach $FENCEPOST_RESOURCE $FENCEPOST_TOKEN --keep 1m'",
        r#"fencepost hold $R --exclusive -- sh -c '
            fencepost detach $R/exclusive $(echo "$FENCEPOST_SEQUENCERS" | sed "s/.*token...//; s/[^0-9].*//") --keep 1m'"#,
    ];
    expect_with_node(&scripts.map(|script| (script, 2, "position in the order"))).await;
}

#[tokio::test]
async fn guard_write_explains_that_it_fences_one_side() {
    let one_side = "fences only one side";
    expect_with_node(&[
        ("fencepost hold $R --exclusive -- fencepost guard write $R -- echo new", 2, one_side),
        ("fencepost hold $R --exclusive -- fencepost guard write $R --resource $R/shared/0 -- echo new", 2, one_side),
        ("fencepost hold $R --exclusive -- fencepost guard write $R --resource $R/exclusive -- echo new; cat $R", 0, "new"),
        ("fencepost hold $R --shared -- fencepost guard write $R -- echo new", 0, one_side),
        // An ordinary lock may have this name.
        ("fencepost hold $R/exclusive -- fencepost guard write $R -- echo new; cat $R", 0, "new"),
    ])
    .await;
}
