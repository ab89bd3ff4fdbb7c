# shellcheck shell=bash
# shellcheck disable=SC2034 # each part uses some of these
# What the parts that build and pack the program share: their targets, and their pinned tools.

shopt -s inherit_errexit

readonly architectures=(x86_64 aarch64)
declare -rA debian_architecture=([x86_64]=amd64 [aarch64]=arm64)
readonly oldest_glibc=2.17
# Zig decides the oldest macOS. The rehearsal compares it with this one, which the wheel names.
readonly macos_target=aarch64-apple-darwin oldest_macos=13.0
readonly rust_version=1.100.1 zigbuild_version=0.23.4 zig_version=0.15.2
readonly tools="${XDG_CACHE_HOME:-$HOME/.cache}/fencepost-ci"

fail() {
    echo "$0: $1" >&2
    exit 1
}

# use_pypi PACKAGE==VERSION...: installs the packages in the cache, and puts their commands first on the PATH.
use_pypi() {
    local name="${*//==/-}"
    local prefix="$tools/${name// /-}"
    if [[ ! -e "$prefix/installed" ]]; then
        python3 -m venv --clear "$prefix"
        "$prefix/bin/pip" install --quiet --disable-pip-version-check "$@"
        touch "$prefix/installed"
    fi
    PATH="$prefix/bin:$PATH"
}

# use_conda NAME ARGUMENT...: the same for conda-forge. The arguments are those of `micromamba create`.
use_conda() {
    local prefix="$tools/$1"
    if [[ ! -e "$prefix/installed" ]]; then
        rm -rf "$prefix"
        micromamba create -q -y -p "$prefix" --override-channels -c conda-forge "${@:2}"
        touch "$prefix/installed"
    fi
    PATH="$prefix/bin:$PATH"
}

# The dependencies are a C compiler and the systems of the targets, which Zig replaces.
use_rust() {
    local packages=(rust rust-std-{x86_64,aarch64}-unknown-linux-gnu "rust-std-$macos_target")
    use_conda "release-rust-$rust_version-linux-macos" --no-deps "${packages[@]/%/=$rust_version}"
}

use_zig() {
    use_pypi "cargo-zigbuild==$zigbuild_version" "ziglang==$zig_version"
}

# Prints what Cargo knows about the package of the program, as JSON. It needs use_rust.
program_manifest() {
    cargo metadata --locked --no-deps --format-version 1 | jq -e '.packages[] | select(.default_run == "fencepost")'
}

# The same for the crates in any of the programs, as an array. Macros and build scripts only run during the build.
# `cargo metadata` alone would add what the features of tests need.
contained_crates() {
    local package tree targets=("${architectures[@]/%/-unknown-linux-gnu}" "$macos_target")
    package="$(program_manifest | jq -r .name)"
    tree="$(cargo tree --locked --package "$package" --edges normal,no-proc-macro --prefix none "${targets[@]/#/--target=}")"
    cargo metadata --locked --format-version 1 | jq --arg tree "$tree" '
        ($tree | split("\n") | map(split(" ")[:2])) as $contained
        | [.packages[] | select([.name, "v" + .version] | IN($contained[]))]
        | map(.license |= (values | gsub(" */ *"; " OR ")))
        | sort_by(.name, .version)'
}

# licenses_file OUTPUT
licenses_file() {
    echo "$1/github/fencepost-$VERSION-third-party-licenses.txt"
}
