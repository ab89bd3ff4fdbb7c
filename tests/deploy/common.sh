# shellcheck shell=bash
# Shared by the tests of deploy/. They need root, the program in FENCEPOST_BINARY, and the tools that .ci/run installs.

current_check="the setup"
declare -a more_namespaces

fail() {
    echo "FAILED: $1" >&2
    exit 1
}

# isolate ARGUMENT...: restarts the script with its own network, mounts and processes, so that it reaches nothing else
# and leaves nothing behind. It then runs in the directory $work, and `fencepost` is the program under test.
# The script may first name further namespaces in the array `more_namespaces`, and define `clean_up`, which runs outside.
isolate() {
    if [[ -z "${FENCEPOST_CI_WORK:-}" ]]; then
        ((EUID == 0)) || fail "this test needs root"
        work="$(mktemp -d -t fencepost-deploy-XXXXXX)"
        trap '! declare -F clean_up >/dev/null || clean_up; rm -rf "$work"' EXIT
        chmod 755 "$work"
        install -D --strip "${FENCEPOST_BINARY:?must name the program to test}" "$work/bin/fencepost"
        env -i PATH="$work/bin:$PATH:/usr/sbin:/sbin" HOME="$work" CARGO_HOME="${CARGO_HOME:-$HOME/.cargo}" \
            RUSTUP_HOME="${RUSTUP_HOME:-$HOME/.rustup}" FENCEPOST_CI_WORK="$work" FENCEPOST_CI_DEBIAN="${FENCEPOST_CI_DEBIAN:-}" \
            timeout --foreground --signal KILL 20m unshare --net --mount --pid --mount-proc --kill-child "${more_namespaces[@]}" "$0" "$@"
        exit
    fi
    work="$FENCEPOST_CI_WORK"
    cd "$work" || exit
    mount -t tmpfs run /run
    ip link set lo up
    trap '(($? == 0)) || show_logs >&2' EXIT
}

show_logs() {
    find "$work" -maxdepth 2 -name '*.log' -exec tail -v -n 20 {} + | cut -c 1-400
    echo "FAILED: $current_check"
}

# check TITLE: announces the next check.
check() {
    current_check="$1"
    printf '%6d s  %s\n' "$SECONDS" "$1"
}

# within SECONDS COMMAND...: repeats the command until it succeeds.
within() {
    local deadline=$((SECONDS + $1))
    until "${@:2}" >"$work/last-attempt.log" 2>&1; do
        ((SECONDS < deadline)) || fail "no success within $1 s: ${*:2}"
        sleep 0.3
    done
    rm "$work/last-attempt.log"
}

# equal ACTUAL EXPECTED
equal() {
    [[ "$1" == "$2" ]] || fail "line ${BASH_LINENO[0]}: expected '$2', but got '$1'"
}

# refused TEXT COMMAND...: the command fails, and prints the text.
refused() {
    local output
    ! output="$("${@:2}" 2>&1)" || fail "no error from: ${*:2}"
    [[ "$output" == *"$1"* ]] || fail "'$1' is missing in: $output"
}

# block PAGE NAME: prints the code block of the page that has this file name after its language.
block() {
    sed -n "/^\`\`\`[a-z]* $2\$/,/^\`\`\`\$/p" "$1" | sed '1d;$d' | grep . || fail "$1 has no block $2"
}

# write_block PAGE NAME: creates the file.
write_block() {
    local text
    text="$(block "$@")"
    echo "$text" >"$2"
}

# The following functions call the cluster that the FENCEPOST_ variables select.

voters() {
    fencepost cluster status --output json | jq -r '[.nodes[] | select(.voter and .reachable) | .node_id] | sort | join(" ")'
}

# has_voters IDS: all members are reachable voters, and have these ids.
has_voters() {
    [[ "$(voters)" == "$1" ]] && fencepost cluster status --output json | jq -e 'all(.nodes[]; .voter and .reachable)'
}

# lock_over_http URL RESOURCE [CURL OPTION...]: acquires and releases with the JSON API, over HTTP/1.1.
lock_over_http() {
    local post=(curl --silent --show-error --fail --http1.1 --max-time 30 "${@:3}" --json) lease
    lease="$("${post[@]}" "$(jq -n --arg resource "$2" '{$resource, ttl_ms: 600000}')" "$1/v1/acquire")"
    equal "$(token_of "$2")" "$(jq -r .token <<<"$lease")"
    "${post[@]}" "$lease" "$1/v1/release" >/dev/null
    equal "$(token_of "$2")" null
}

# token_of RESOURCE: prints the token of its holder, or null.
token_of() {
    fencepost inspect "$1" --output json | jq -r .grant.token
}
