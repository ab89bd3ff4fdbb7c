#!/usr/bin/env bash
# Writes into FILE the resources that BINARY uses for the shared lock `catalog`.
#
#   exclusive   the resource that an exclusive holder acquires
#   shared      the one that a shared holder has chosen
#   fenced      all whose marks an exclusive holder raises, in its order
set -euo pipefail
if (($# != 3)); then
    echo "usage: $0 BINARY IP FILE" >&2
    exit 2
fi
binary=$(realpath "$1") ip=$2 file=$(realpath "$3")
work=$(mktemp -d)
trap 'jobs -pr | xargs -r kill; wait; rm -rf "$work"' EXIT
cd "$work"
unset "${!FENCEPOST_@}"

FENCEPOST_JOIN=false "$binary" serve --data-dir node --listen "$ip:17100" --peer-listen "$ip:17200" --http-listen "$ip:0" --peers "1=$ip:17200" \
    --free-space-floor 0 --log-level error >/dev/null &
export FENCEPOST_ENDPOINTS=$ip:17100 FENCEPOST_TIMEOUT=60s
for side in exclusive shared; do
    "$binary" hold catalog "--$side" -- "$binary" list --output json >"$side.json"
done
"$binary" hold catalog --exclusive -- printenv FENCEPOST_SEQUENCERS >fenced.json
jq -s '{exclusive: .[0].grants[].resource, shared: .[1].grants[].resource, fenced: .[2] | map(.resource)}' \
    exclusive.json shared.json fenced.json >"$file"
jq -e '.fenced | length == 257' "$file" >/dev/null
