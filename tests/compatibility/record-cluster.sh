#!/usr/bin/env bash
# Runs a cluster of BINARY, ends it with SIGNAL, and packs what it has written into ARCHIVE:
#
#   node-N/       the data directories of nodes 1, 3 and 4; node 4 has replaced node 2
#   node-N.args   the command line of each
#   audit.jsonl   the audit log of node 1
#   report.json   what BINARY reported at the end
#
# The directories contain IP, so each archive needs a loopback address that no other test uses.
set -euo pipefail
if (($# != 4)); then
    echo "usage: $0 BINARY IP TERM|KILL ARCHIVE" >&2
    exit 2
fi
# shellcheck source=tests/compatibility/await.sh
source "$(dirname "$0")/await.sh"
binary=$(realpath "$1") ip=$2 signal=$3 archive=$(realpath "$4")
work=$(mktemp -d)
trap 'jobs -pr | xargs -r kill -KILL; wait; rm -rf "$work"' EXIT
cd "$work"
unset "${!FENCEPOST_@}"
export FENCEPOST_ENDPOINTS=$ip:17101,$ip:17103
nodes=()
# A release without this option always uses the exact name of the holder.
take_over=()
if [[ $("$binary" acquire --help) == *" --take-over"* ]]; then take_over=(--take-over); fi

json() { "$binary" "$@" --output json; }
acquire() { json acquire "$1" --holder "$2" "${take_over[@]}" --ttl "${3:-24h}" | jq -r .token; }

start() {
    local args=(serve --node-id "$1" --data-dir "node-$1" --issuer orders --audit-log "node-$1.audit"
        --listen "$ip:1710$1" --peer-listen "$ip:1720$1" --http-listen "$ip:1730$1"
        --snapshot-entries 100 --free-space-floor 0 --log-level error "${@:2}")
    echo "${args[*]}" >"node-$1.args"
    "$binary" "${args[@]}" &
    nodes[$1]=$!
}

# enqueue RESOURCE HOLDER POSITION
enqueue() {
    "$binary" acquire "$1" --holder "$2" "${take_over[@]}" --ttl 24h --wait 24h &
    await shows ".queue == $3" inspect "$1"
}

# Every kind of command, on resources with this prefix.
use_locks() {
    local token
    token=$(acquire "$1/held" anna)
    json guard admit "$1/held" "$token"
    token=$(acquire "$1/renewed ä 日本" björn 12h)
    json renew "$1/renewed ä 日本" "$token" --holder björn --ttl 23h
    acquire "$1/superseded" anna
    acquire "$1/superseded" anna
    token=$(acquire "$1/revoked" anna)
    json guard admit "$1/revoked" "$token" --once
    json revoke "$1/revoked" "$token" --now --reason maintenance
    acquire "$1/expired" anna 100ms
    await shows .free inspect "$1/expired"
    json acquire "$1/held" --holder impatient --wait 100ms || (($? == 3))
    token=$(acquire "$1/handed-over" anna)
    enqueue "$1/handed-over" next 1
    json release "$1/handed-over" "$token" --holder anna
    wait $!
}

replace_node() {
    kill -TERM "${nodes[2]}"
    wait "${nodes[2]}"
    unset 'nodes[2]'
    json cluster remove-node 2
    # The shortest command line that this release accepts.
    if "$binary" serve --node-id 4 --data-dir node-4 --join --check 2>/dev/null; then
        start 4 --join
    else
        start 4 --join --peers "1=$ip:17201,3=$ip:17203"
    fi
    until (: <"/dev/tcp/$ip/17204") 2>/dev/null; do kill -0 "${nodes[4]}"; sleep 0.05; done
    json cluster add-node 4 "$ip:17204" --promote
}

exec >/dev/null
for id in 1 2 3; do FENCEPOST_JOIN=false start "$id" --peers "1=$ip:17201,2=$ip:17202,3=$ip:17203"; done
await shows .leader status
use_locks snapshot
# The new membership is in the snapshot of one archive, and in the log of the other.
if [[ $signal == TERM ]]; then replace_node; fi

# One queue, whose head is in the snapshot and whose tail is in the log.
acquire queue anna
enqueue queue mia 1
enqueue queue zoe 2
enqueue queue ben 3
until json status | jq -e '.applied_index > 105'; do acquire filler anna; done
await shows 'all(.nodes[]; .own.snapshot_index > 0)' cluster status
enqueue queue tom 4
enqueue queue eva 5
if [[ $signal == KILL ]]; then replace_node; fi
json raise-floor $(($(acquire filler anna) + 1000000))
use_locks log
for resource in {snapshot,log}/{held,revoked}; do json guard high-water "$resource"; done >marks.json

# Nodes flush their database once a second. The last grant comes just before the signal, so that it is
# only in the journal.
sleep 1.5
acquire last anna
json list >list.json
json status >status.json
kill "-$signal" "${nodes[@]}"
for node in "${nodes[@]}"; do wait "$node" || [[ $signal == KILL ]]; done

mv node-1.audit audit.jsonl
jq -n --arg ip "$ip" --slurpfile list list.json --slurpfile status status.json --slurpfile marks marks.json \
    --slurpfile audit audit.jsonl '{
        $ip, $marks, status: $status[0], grants: $list[0].grants,
        waiters: [$audit[].events[]? | select(.event == "queued" and .resource == "queue")]
    }' >report.json
jq -e '.status.waiters == 5 and (.waiters | length) == 5' report.json
# A node ignores COMMIT-TIMES after a reboot. Until then, it would let the leases expire on this machine.
tar --create --sort=name --owner=0 --group=0 --numeric-owner --exclude=COMMIT-TIMES \
    node-{1,3,4}{,.args} audit.jsonl report.json | gzip -9n >"$archive"
