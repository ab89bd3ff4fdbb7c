#!/usr/bin/env bash
# Records what a release offers and stores, in releases/COMMIT. BINARY is a build of that commit.
# If another release stores the same file, releases/COMMIT/same-as.txt names that file instead of a copy.
# It needs git, jq, tar, gzip and cmp.
set -euo pipefail
if (($# != 2)); then
    echo "usage: $0 COMMIT BINARY" >&2
    exit 2
fi
binary=$(realpath "$2")
cd "$(dirname "$0")"
commit=$(git rev-parse --short=7 "$1^{commit}")
if [[ -e releases/$commit ]]; then
    echo "releases/$commit exists, and the record of a release never changes" >&2
    exit 1
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/record"
ln -s "$binary" "$work/fencepost"
git -C ../.. archive "$commit" src | tar -xC "$work"
# Releases before 0.1.2 have no JSON API.
if git cat-file -e "$commit:proto/openapi.yaml" 2>/dev/null; then
    git show "$commit:proto/openapi.yaml" >"$work/record/openapi.yaml"
fi

network=127.63.$((16#${commit:0:2}))
./record-cluster.sh "$binary" "$network.1" TERM "$work/record/stopped.tar.gz"
./record-cluster.sh "$binary" "$network.2" KILL "$work/record/killed.tar.gz"
# The same options as in guards.rs.
for dialect in postgres mariadb sqlite; do
    "$binary" guard sql --dialect "$dialect" --table accounts --deletes keep-mark --guard-table marks --issuer-table grants |
        sed -E '/^ *(--|$)/d' >"$work/record/$dialect.sql"
done
# The same options as in tests/guards/enforcement/required. Releases before 0.1.3 cannot require a fence.
if [[ $("$binary" guard sql --help) == *--require-fence* ]]; then
    "$binary" guard sql --dialect postgres --guard-table fencing_marks --require-fence accounts --resource 'accounts/{id}' \
        >"$work/record/required-fence.sql"
fi
# Releases before 0.1.4 have neither bundles nor these guards.
if "$binary" cluster init --help &>/dev/null; then
    ./record-guards.sh "$binary" "$work/record"
    # The keys are only for tests, and the certificates must not expire.
    "$binary" cluster init --issuer prod --days 36500 --dir "$work/prod" {a,b,c}.test >/dev/null
    tar -czf "$work/record/cluster-directory.tar.gz" -C "$work" prod
fi
# Releases before 0.1.6 have no idle timeout, and remember no cluster. The same options as in guards.rs.
if [[ $("$binary" guard sql --help) == *--idle-timeout* ]]; then
    "$binary" guard sql --dialect postgres --guard-table fencing_marks --no-triggers --idle-timeout 5m >"$work/record/idle-timeout.sql"
    ./record-known-cluster.sh "$binary" "$network.3" "$work/record/known-cluster.tar.gz"
fi
# Releases before 0.1.8 have no shared locks.
if [[ $("$binary" hold --help) == *--exclusive* ]]; then
    ./record-shared-lock.sh "$binary" "$network.4" "$work/record/shared-lock.json"
fi
# Releases before 0.1.9 have no fenced login. The same options as in tests/integrations/login/test_releases.py.
if "$binary" guard login --help &>/dev/null; then
    "$binary" guard sql --dialect postgres --guard-table fencing_marks --login nightly --issuer dev --member-of app \
        >"$work/record/login.sql"
fi

tests=(interface::)
# The first release has no access control, and its nodes do not talk to later ones.
if [[ $commit == 0fe82ac ]]; then tests+=(--skip access_control --skip between_nodes); fi
FENCEPOST_RECORD=$work cargo test --manifest-path ../../Cargo.toml --test compatibility -- "${tests[@]}"

# tests/support/releases.rs reads this list.
for file in "$work"/record/*; do
    for stored in releases/*/"${file##*/}"; do
        if cmp --silent "$file" "$stored"; then
            echo "${stored#releases/}" >>"$work/record/same-as.txt"
            rm "$file"
            break
        fi
    done
done
mv "$work/record" "releases/$commit"
