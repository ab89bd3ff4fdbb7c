#!/usr/bin/env bash
# Records a release. BINARY is a debug build of COMMIT. It needs git, jq, tar, gzip and cmp.
#
#   releases/COMMIT   gets what the release stores. If another release has the same file, same-as.txt names that file.
#   last_release      is replaced with what the release offers: its interfaces, its chart and its programs.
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
stored=$work/stored offered=$work/offered
mkdir "$stored" "$offered"

network=127.63.$((16#${commit:0:2}))
./record-cluster.sh "$binary" "$network.1" TERM "$stored/stopped.tar.gz"
./record-cluster.sh "$binary" "$network.2" KILL "$stored/killed.tar.gz"
./record-known-cluster.sh "$binary" "$network.3" "$stored/known-cluster.tar.gz"
./record-shared-lock.sh "$binary" "$network.4" "$stored/shared-lock.json"
./record-level.sh "$binary" "$network.5" finalized "$stored/finalized.tar.gz"
./record-level.sh "$binary" "$network.6" not-finalized "$stored/not-finalized.tar.gz"
./record-guards.sh "$binary" "$stored"
# The keys are only for tests, and the certificates must not expire.
"$binary" cluster init --issuer prod --days 36500 --dir "$work/prod" {a,b,c}.test >/dev/null
tar -czf "$stored/cluster-directory.tar.gz" -C "$work" prod

# The same options as in guards.rs.
for dialect in postgres mariadb sqlite; do
    "$binary" guard sql --dialect "$dialect" --table accounts --deletes keep-mark --guard-table marks --issuer-table grants |
        sed -E '/^ *(--|$)/d' >"$stored/$dialect.sql"
done
postgres=("$binary" guard sql --dialect postgres --guard-table fencing_marks)
"${postgres[@]}" --no-triggers --idle-timeout 5m >"$stored/idle-timeout.sql"
# The same options as in tests/guards/enforcement/required.
"${postgres[@]}" --require-fence accounts --resource 'accounts/{id}' >"$stored/required-fence.sql"
# The same options as in tests/integrations/login/test_releases.py.
"${postgres[@]}" --login nightly --issuer dev --member-of app >"$stored/login.sql"

git rev-parse "$commit" >"$offered/commit"
git show "$commit:proto/openapi.yaml" >"$offered/openapi.yaml"
git -C ../.. archive --output "$offered/deploy.tar.gz" "$commit" deploy/{helm,monitoring,kubernetes.yaml}
./record-programs.sh "$commit" "$offered/programs.tar.gz"
ln -s "$binary" "$work/fencepost"
git -C ../.. archive "$commit" src | tar -xC "$work"
FENCEPOST_RECORD=$work ../system/run --test compatibility -- interface::

# tests/support/releases.rs reads this list.
for file in "$stored"/*; do
    for earlier in releases/*/"${file##*/}"; do
        if cmp --silent "$file" "$earlier"; then
            echo "${earlier#releases/}" >>"$stored/same-as.txt"
            rm "$file"
            break
        fi
    done
done
mv "$stored" "releases/$commit"
rm -rf last_release breaks
mv "$offered" last_release
sed -i '/^#/!Q' breaks.toml
