//! `wait` and `inspect` do not call a semaphore or a shared lock free while it is in use.

use super::expect_with_node;

#[tokio::test]
async fn a_name_is_free_only_after_all_its_parts() {
    let scripts = [
        "slots/0 slots/63",
        "shared/0 shared/255",
        "exclusive slots/queue",
    ]
    .map(|parts| {
        format!(
            r#"set -- {parts}; first=$(take $1 ann); second=$(take $2 ben)
            fencepost wait $R >log & waiter=$!
            fencepost release $R/$2 $second --holder ben
            fencepost inspect $R -o json | grep '"free":false'
            fencepost wait $R --within 3s && exit 1 || test $? = 3
            test ! -s log
            fencepost release $R/$1 $first --holder ann
            wait $waiter
            grep -x "$R is free." log
            fencepost inspect $R -o json"#
        )
    });
    expect_with_node(
        &scripts
            .each_ref()
            .map(|it| (it.as_str(), 0, r#""free":true"#)),
    )
    .await;
}

#[tokio::test]
async fn ordinary_locks_below_a_name_are_no_parts() {
    let script =
        "for other in slots/64 slots/01 slots/x shared/256 exclusively a; do take $other ann; done
        fencepost wait $R; fencepost inspect $R -o json";
    expect_with_node(&[(script, 0, r#""free":true"#)]).await;
}

#[tokio::test]
async fn inspect_shows_the_holders_and_the_waiters_of_a_semaphore() {
    let script = r#"take slots/10 ben; take slots/2 ann
        trap 'kill $(jobs -p)' EXIT
        for waiter in zoe cem eva; do
            fencepost acquire $R/slots/queue --holder $waiter --take-over --ttl 10m --wait 10m >/dev/null 2>&1 &
            has " $waiter$"
        done
        rows() { fencepost inspect $R | awk '/^  [a-z]/ { printf "%s %s %s, ", $1, $2, $NF }'; }
        has "^$R is in use as a semaphore"
        working="working slots/2 ann, working slots/10 ben"
        test "$(rows)" = "$working, waiting slots/queue zoe, queued slots/queue cem, queued slots/queue eva, "
        fencepost inspect $R -o json | grep '"semaphore":{"holders":.{"resource":"[^"]*/slots/10".*"waiting":3,' |
            grep '"first_waiter":{[^}]*"holder":"zoe".*"queued":.*"holder":"cem".*"holder":"eva"'

        # These two have taken slots, and have not left the queue yet.
        take slots/11 zoe; take slots/12 cem
        test "$(rows)" = "$working, working slots/11 zoe, working slots/12 cem, queued slots/queue eva, "
        fencepost inspect $R -o json | grep '"waiting":1,"first_waiter":null'"#;
    expect_with_node(&[(script, 0, "")]).await;
}

#[tokio::test]
async fn inspect_tells_the_callers_of_a_semaphore_apart() {
    let script = r#"fencepost hold $R --slots 2 --holder ann --at-least 10m -- true
        T=$(take slots/1 ben)
        fencepost hold $R --slots 2 --holder cem --wait 1m -- true &
        has "waiting  *slots/queue .* cem:"
        has "finished  *slots/0 .* ann:"
        has "working  *slots/1 .* ben$"
        fencepost release $R/slots/1 $T --holder ben
        wait $!"#;
    expect_with_node(&[(script, 0, "")]).await;
}
