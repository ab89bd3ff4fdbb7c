# shellcheck shell=bash disable=SC2034 # the scripts that include this file use its variables
# Runs the scripts of examples/http and docs/locks-over-http.md, and checks what they have done.

readonly page="${root:?}/docs/locks-over-http.md" blocks=(calls.sh tls.sh)
readonly languages=(sh php rb) peers=1=127.0.0.1:7200,2=127.0.0.1:7201,3=127.0.0.1:7202
declare -A job_pids

write_examples() {
    local name
    cp "$root"/examples/http/* .
    for name in "${blocks[@]}"; do write_block "$page" "$name"; done
}

# copy_short_examples DIRECTORY URL [CURL OPTION...]: adapts the scripts that have a fixed address, as their user would.
copy_short_examples() {
    local name
    mkdir -p "$1"
    cp deploy open-door "$1"
    for name in deploy.sh door.sh free.sh; do
        sed -E "s|https?://[^/]+:7100|$2|; s|curl |curl ${*:3} |" "$name" >"$1/$name"
    done
}

# The work of the examples. It records the grant under which it runs, and returns $TOTAL.
write_work() {
    cat >count-sales <<'END'
#!/bin/sh
set -e
fencepost inspect sales --output json --endpoints "${OBSERVER:-127.0.0.1:7102}" | jq -c .grant >>grants
[ "$1" != "$FAIL_AT" ]
if [ "$1" = "$PAUSE_AT" ]; then
    touch paused
    while [ -e paused ]; do sleep 0.1; done
fi
echo "${TOTAL:-7}"
END
    cat >work.php <<'END'
<?php
function count_sales(int $month): int
{
    return (int) (exec("./count-sales $month") ?: throw new LogicException('the work failed'));
}
END
    echo 'def count_sales(month) = Integer(IO.popen(["./count-sales", month.to_s], &:read))' >work.rb
    cat >deploy <<'END'
#!/bin/sh
# The parent is `timeout`, and the signal is for the script.
[ -z "$SIGNAL" ] || { kill "-$SIGNAL" "$(cut -d ' ' -f 4 "/proc/$PPID/stat")" && sleep 1; }
if [ -n "$PAUSE" ]; then
    touch paused
    while [ -e paused ]; do sleep 0.1; done
fi
echo "$* $(fencepost inspect deploy --output json | jq -r .grant.token)" >deployed
exit "${CODE:-0}"
END
    printf '#!/bin/sh\necho opened >>door\n' >open-door
    chmod +x count-sales deploy open-door
}

# new_shop LANGUAGE: each language has its own directory and database. The set-up ignores the job's variables.
new_shop() {
    rm -rf "$1"
    mkdir "$1"
    cp count-sales shop.sql "$1"
    (cd "$1" && sed -n 's/^--     //p' shop.sql | env -i PATH="$PATH" bash -eo pipefail)
}

# run_job LANGUAGE
run_job() (
    cd "$1" || exit
    case "$1" in
    sh) bash ../sales.sh ;;
    php) php -d auto_prepend_file=../work.php -d error_reporting=-1 ../sales.php ;;
    rb) ruby -r ../work.rb ../sales.rb ;;
    esac >>job.log 2>&1
)

# start_jobs LANGUAGE...
start_jobs() {
    local language
    for language; do
        new_shop "$language"
        run_job "$language" &
        job_pids[$language]=$!
    done
}

# rows LANGUAGE: prints the total and the token of each month.
rows() {
    sqlite3 "$1/shop.db" "SELECT coalesce(total, 'none'), fencing_token FROM sales ORDER BY month" | xargs
}

# expect_success LANGUAGE...: each job has renewed before each step, has written with its token, and has released the lock.
expect_success() {
    local language token
    for language; do
        wait "${job_pids[$language]}" || fail "the job in $language failed"
        token="$(jq -r .token "$language/grants" | uniq)"
        equal "$(rows "$language")" "7|$token 7|$token 7|$token"
        equal "$(jq -s '0 < .[0].renewals and .[0].renewals < .[1].renewals and .[1].renewals < .[2].renewals' "$language/grants")" true
        equal "$(grep -E 'release failed|Warning|Deprecated' "$language/job.log")" ""
    done
    equal "$(token_of sales)" null
}

# expect_failure LANGUAGE TEXT
expect_failure() {
    ! wait "${job_pids[$1]}" || fail "the job in $1 succeeded"
    grep -qF "$2" "$1/job.log" || fail "the job in $1 did not report: $2"
}

# has_waiters RESOURCE COUNT
has_waiters() {
    fencepost inspect "$1" --output json | jq -e ".queue == $2"
}

# Prints a lease for `door`, which the next call supersedes.
door_lease() {
    fencepost acquire door --holder me --take-over --output json | jq '{issuer, resource, token}'
}

# expect_deployment EXIT_CODE SHELL...
expect_deployment() {
    local code=0 token
    "${@:2}" deploy.sh >>commands.log || code=$?
    read -r _ _ token <deployed
    equal "$code $(<deployed)" "$1 --fencing-token $token $token"
    equal "$(token_of deploy)" null
    rm deployed
}
