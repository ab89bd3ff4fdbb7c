#!/usr/bin/env bash
# Runs one node of BINARY with access control, at its newest level or at level 0, and packs it into ARCHIVE:
#
#   node-1/       its data directory
#   node-1.args   its command line
#   prod/         its certificates and its access file
#   report.json   what BINARY reported at the end
#
# The locks under snapshot/ are in its snapshot, and those under log/ only in its log. Each prefix has these:
#
#   working    anna holds it
#   finished   its job has ended, and a minimum hold of 24 h remains; level 0 does not store that it has ended
#   revoked    the operator ops has revoked it for "maintenance", and anna has not stopped; level 0 refuses that
#
# The directory contains IP, so each archive needs a loopback address that no other test uses.
set -euo pipefail
if (($# != 4)) || [[ $3 != ?(not-)finalized ]]; then
    echo "usage: $0 BINARY IP finalized|not-finalized ARCHIVE" >&2
    exit 2
fi
# shellcheck source=tests/compatibility/await.sh
source "$(dirname "$0")/await.sh"
binary=$(realpath "$1") ip=$2 state=$3 archive=$(realpath "$4")
work=$(mktemp -d)
trap 'jobs -pr | xargs -r kill -KILL; wait; rm -rf "$work"' EXIT
cd "$work"
unset "${!FENCEPOST_@}"

json() { "$binary" --output json "$@"; }
acquire() { json acquire "$1" --holder anna --take-over --ttl 24h | jq -r .token; }

start() {
    local args=(serve --node-id 1 --data-dir node-1 --issuer orders --peers "1=$ip:17201"
        --listen "$ip:17101" --peer-listen "$ip:17201" --http-listen "$ip:17301"
        --tls-ca prod/ca.pem --tls-cert "prod/$ip.pem" --tls-key "prod/$ip-key.pem" --access-file prod/access.toml
        --snapshot-entries 100 --free-space-floor 0 --log-level error)
    echo "${args[*]}" >node-1.args
    "$binary" "${args[@]}" &
    node=$!
    await shows .grants list
}

stop() {
    kill -TERM "$node"
    wait "$node"
}

use_locks() {
    local token
    acquire "$1/working"
    "$binary" hold "$1/finished" --at-least 24h -- true
    token=$(acquire "$1/revoked")
    "$binary" revoke "$1/revoked" "$token" --reason maintenance &
    if [[ $state == finalized ]]; then
        await shows '.grant.revocation.operator == "ops"' inspect "$1/revoked"
        # This ends only the wait for the holder.
        kill -TERM $!
        wait $! || true
        shows .grant.finished inspect "$1/finished"
    else
        wait $! || (($? == 3))
    fi
}

exec >/dev/null
# The keys are only for tests, and the certificates must not expire.
"$binary" cluster init --issuer orders --days 36500 --dir prod "$ip"
printf '%s\n' '[ops]' "certificates = ['ops.internal']" "hold = ['filler', 'snapshot/', 'log/']" 'operate = true' >prod/access.toml
export FENCEPOST_ENDPOINTS=$ip:17101 FENCEPOST_TIMEOUT=60s FENCEPOST_CA=prod/ca.pem
export FENCEPOST_CERT=prod/ops.pem FENCEPOST_KEY=prod/ops-key.pem

if [[ $state == finalized ]]; then
    FENCEPOST_JOIN=false start
    await shows '.level == .level_max' status
else
    # The node imitates a release without levels, and is then upgraded. A cluster that has issued a token keeps its level.
    FENCEPOST_JOIN=false FENCEPOST_TEST_LEVEL_MAX=0 start
    acquire filler
    stop
    start
    shows '.level == 0 and .level_max > 0' status || {
        echo "$binary is not a debug build, so it cannot form a cluster at level 0" >&2
        exit 1
    }
fi

use_locks snapshot
until shows '.applied_index > 105' status; do acquire filler; done
await shows '.snapshot_index > 0' status
use_locks log
json list >list.json
json status >status.json
stop

jq -n --arg ip "$ip" --slurpfile list list.json --slurpfile status status.json \
    '{$ip, status: $status[0], grants: $list[0].grants}' >report.json
# A node ignores COMMIT-TIMES after a reboot. Until then, it would let the leases expire on this machine.
tar --create --sort=name --owner=0 --group=0 --numeric-owner --exclude=COMMIT-TIMES \
    node-1{,.args} prod/{ca.pem,access.toml} prod/{ops,"$ip"}{,-key}.pem report.json | gzip -9n >"$archive"
