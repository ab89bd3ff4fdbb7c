# shellcheck shell=bash
# What the scripts that measure three nodes on this machine share. The script sets `root`, and gets `fencepost` and a scratch directory.
# That is in /var/tmp, unless the script sets `scratch_parent`.

[[ -n ${FENCEPOST_TEST_BINARY:-} ]] || (cd "${root:?}" && cargo build --release --locked --bin fencepost)
fencepost=$(realpath -e "${FENCEPOST_TEST_BINARY:-${CARGO_TARGET_DIR:-$root/target}/release/fencepost}")
unset "${!FENCEPOST@}"
export FENCEPOST_JOIN=false FENCEPOST_ENDPOINTS=127.0.0.1:27101,127.0.0.1:27102,127.0.0.1:27103
scratch=$(mktemp -d "${scratch_parent:-/var/tmp}/fencepost-bench.XXXXXX")
trap 'stop_jobs; rm -rf "$scratch"' EXIT
cd "$scratch" || exit

stop_jobs() {
    { jobs -p | xargs -r kill -9 || true; wait; } 2>/dev/null
}

# start_cluster COMMAND...: starts three empty nodes with this `fencepost serve`, and sets `nodes` to their process ids.
start_cluster() {
    local n
    rm -rf data-*
    nodes=()
    for n in 1 2 3; do start_one $n "$@"; done
}

# start_one N COMMAND...: starts one node on the data that it has.
start_one() {
    "${@:2}" --node-id "$1" --data-dir "data-$1" --issuer bench \
        --listen "127.0.0.1:2710$1" --peer-listen "127.0.0.1:2720$1" --http-listen "127.0.0.1:2730$1" \
        --peers 1=127.0.0.1:27201,2=127.0.0.1:27202,3=127.0.0.1:27203 &>"node-$1.log" &
    # shellcheck disable=SC2034 # Not every script uses it.
    nodes[$1 - 1]=$!
}
