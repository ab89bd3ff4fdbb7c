#!/usr/bin/env bash
# Packs into ARCHIVE the files with which BINARY remembers a cluster.
#
#   prod/    a directory of `cluster init` for the host IP that has seen its cluster, with its bundle;
#            it has `pin-cluster-id`, and the id in app.env
#   blank/   the data directory of node 3, which has lost its data and then seen its cluster
set -euo pipefail
if (($# != 3)); then
    echo "usage: $0 BINARY IP ARCHIVE" >&2
    exit 2
fi
# shellcheck source=tests/compatibility/await.sh
source "$(dirname "$0")/await.sh"
binary=$(realpath "$1") ip=$2 archive=$(realpath "$3")
work=$(mktemp -d)
trap 'jobs -pr | xargs -r kill -KILL; wait; rm -rf "$work"' EXIT
cd "$work"
unset "${!FENCEPOST_@}"
export FENCEPOST_FREE_SPACE_FLOOR=0 FENCEPOST_LOG_LEVEL=error FENCEPOST_HTTP_LISTEN=$ip:0

# start ID DIRECTORY
start() {
    FENCEPOST_JOIN=false "$binary" serve --node-id "$1" --data-dir "$2" --issuer prod --listen "$ip:1710$1" --peer-listen "$ip:1720$1" \
        --peers "1=$ip:17201,2=$ip:17202,3=$ip:17203" &
}

# A node may already have refused to run.
stop_last() {
    kill -TERM $! 2>/dev/null || true
    wait $! || true
}

exec >/dev/null
# The keys are only for tests, and the certificates must not expire.
"$binary" cluster init --issuer prod --days 36500 --dir prod "$ip"
printf '%s\n' "issuer = 'prod'" "listen = '$ip:17100'" "peer_listen = '$ip:17200'" >prod/settings.toml
FENCEPOST_JOIN=false "$binary" serve --config prod/settings.toml --data-dir single --peers "1=$ip:17200" --tls-ca prod/ca.pem \
    --tls-cert "prod/$ip.pem" --tls-key "prod/$ip-key.pem" --access-file prod/access.toml &
"$binary" list --endpoints "$ip:17100" --ca prod/ca.pem --cert prod/ops.pem --key prod/ops-key.pem --timeout 60s
"$binary" cluster status --dir prod
"$binary" cluster bundle --dir prod
stop_last

for id in 1 2 3; do start "$id" "node-$id"; done
await "$binary" acquire a --endpoints "$ip:17103"
stop_last
start 3 blank
await test -e blank/SAW-CLUSTER
stop_last

tar --create --sort=name --owner=0 --group=0 --numeric-owner --exclude=COMMIT-TIMES prod blank | gzip -9n >"$archive"
