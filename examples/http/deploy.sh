#!/bin/sh
# Runs ./deploy under a lock. It waits a minute for the lock, and ends ./deploy after eight.
# It needs jq, timeout, and curl 7.82 or newer.
#
# The script releases the lock when ./deploy has ended, also after a failure or a signal. If the release fails, it says so and
# exits with 1: the lease has ended early, or the lock may still be held (see free.sh). A signal takes effect when the wait or
# ./deploy has ended.
#
# In production, set `url` to a load balancer, and give curl its credentials: see docs/locks-over-http.md.
# If FENCEPOST_CLUSTER_ID is set, each call sends it. The script fails at a node of another cluster.

url=http://127.0.0.1:7100

# call NAME JSON TIMEOUT_SECONDS CHECK: retries until a response passes the check, and prints it.
call() (
    request=$(printf %s "$2" | jq --arg pin "${FENCEPOST_CLUSTER_ID:-}" 'if $pin == "" then . else .cluster_id = $pin end') || exit
    deadline=$(($(date +%s) + $3 + 30)) id=''
    while [ "$(date +%s)" -lt "$deadline" ]; do
        if [ "$1" = acquire ] && [ -z "$id" ]; then
            id=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
            request=$(printf %s "$request" | jq --arg id "$id" '.request_id = $id') || exit
        fi
        output=$(curl -sS --connect-timeout 5 --max-time "$3" --write-out '%{http_code}' --json "$request" "$url/v1/$1") || output=000
        response=${output%???} status=${output#"${output%???}"}
        case $status in
        200) if [ "$(printf %s "$response" | jq "$4" 2>&1)" = true ]; then printf %s "$response" && exit 0; fi ;;
        409) case $1:$(printf %s "$response" | jq -r .how) in acquire:detached | acquire:expired) id='' ;; *) break ;; esac ;;
        000 | 429 | 5??) ;;
        *) break ;;
        esac
        sleep 0.5
    done
    printf '%s failed: status %s %s\n' "$1" "$status" "$response" >&2
    exit 1
)

release() { [ -z "$lease" ] || call release "$lease" 5 '.outcome == "released"' >/dev/null || exit 1; }
lease=''
trap release EXIT
trap 'exit 1' HUP INT TERM
lease=$(call acquire '{"resource": "deploy", "wait_ms": 60000, "ttl_ms": 600000}' 65 '.token | test("^[1-9][0-9]*$")') || exit
# Nothing renews the lease, and a retried call can return it late, so the work must stop well before its end.
timeout -k 10s 8m ./deploy --fencing-token "$(printf %s "$lease" | jq -r .token)"
