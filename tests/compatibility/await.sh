# shellcheck shell=bash
# For the scripts that record a release.

# await COMMAND...: repeats the command until it succeeds.
await() {
    local deadline=$((SECONDS + 60))
    until "$@"; do
        if ((SECONDS > deadline)); then
            echo "'$*' did not succeed within 60 s" >&2
            exit 1
        fi
        sleep 0.05
    done
}

# shows FILTER ARGUMENT...: whether the JSON of a command of $binary passes the filter of jq.
shows() {
    "${binary:?}" --output json "${@:2}" | jq -e "$1" >/dev/null
}
