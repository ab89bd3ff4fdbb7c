# shellcheck shell=bash
# The releases with which the subcommand `api` of each client compares its public API.

# shellcheck disable=SC2034 # Used by the scripts that source this file.
readonly client_releases=(
    1d1e29cdc0cc2a40e43d2ac462f390a5272f564d
    17cd6728cb6501011a7c153bba166b3174cb8ead
    20b765dd22bc84224e11e5e1b40ffb2cfccf5d6e
    ab78fd52a86da358993a9e6022b5db5d1a24f163
    991f5446d0f131876b2b2617533fdb3c914d610a
    f91b099b9a682f450d5942f4c606a80a1260aa2d
    767bec6d258e658d818a976cfe2b513c7c0f3d93
    a22a88eb9d8896ff169ecf1dfe588504a8413388
    f4fc8f958e652931bf81963ba6c3e4a740b1f5e5
)
releases_repository=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

# extract_release COMMIT DIRECTORY PATH...: the paths are relative to the top of the repository, and stay so in DIRECTORY.
extract_release() {
    git -C "$releases_repository" cat-file -e "$1^{commit}" || {
        echo "commit $1 is missing; run 'git fetch --unshallow'" >&2
        return 1
    }
    mkdir -p "$2"
    git -C "$releases_repository" archive "$1" "${@:3}" | tar -x -C "$2"
}
