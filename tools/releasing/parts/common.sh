# shellcheck shell=bash
# shellcheck disable=SC2034 # each part uses some of these
# What the parts that compile and pack the program and the Python client share: their targets, and their pinned tools.

shopt -s inherit_errexit

readonly architectures=(x86_64 aarch64)
declare -rA debian_architecture=([x86_64]=amd64 [aarch64]=arm64)
readonly oldest_glibc=2.17
# Zig decides the oldest macOS. The rehearsal compares it with this one, which the wheels name.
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

# use_rustup TARGET...: the same Rust from rustup, for targets whose standard library conda-forge lacks.
# If the user's toolchain lacks one of them, it installs another toolchain in the cache.
use_rustup() {
    export RUSTUP_TOOLCHAIN="$rust_version" RUSTUP_AUTO_INSTALL=0
    has_targets "$@" || export RUSTUP_HOME="$tools/release-rustup"
    has_targets "$@" || rustup toolchain install "$rust_version" --profile minimal --no-self-update "${@/#/--target=}" ||
        fail "rustup cannot install Rust $rust_version with the targets $*"
    PATH="$(dirname "$(rustup which cargo)"):$PATH"
}

has_targets() {
    local installed target
    installed="$(rustup target list --installed 2>/dev/null)" || return
    for target; do
        grep -qx "$target" <<<"$installed" || return
    done
}

use_zig() {
    use_pypi "cargo-zigbuild==$zigbuild_version" "ziglang==$zig_version"
}

# Sets $build to the directory for compiling, and locks it until the part ends.
# Cargo compiles the dependencies again if a path changes, so all commits are built in one place.
lock_build_directory() {
    local lock
    build="${FENCEPOST_RELEASE_CACHE:-$tools/release-build}"
    mkdir -p "$build"
    build="$(realpath "$build")"
    exec {lock}>"$build/lock"
    flock "$lock"
}

# hide_paths PATH=REPLACEMENT...: keeps these paths, and those of the dependencies of the package in the working directory,
# out of compiled files. Panic messages contain the paths of source files.
hide_paths() {
    local crate paths
    # The name of a registry's directory depends on its address.
    crate="$(cargo metadata --locked --format-version 1 | jq -er 'first(.packages[] | select(.source)).manifest_path')"
    paths=("$@" "${crate%/*/Cargo.toml}=/crates")
    CARGO_ENCODED_RUSTFLAGS="$(IFS=$'\x1f' && echo "${paths[*]/#/--remap-path-prefix=}")"
    CFLAGS="$(printf -- '-ffile-prefix-map=%q ' "${paths[@]}")"
    export CARGO_ENCODED_RUSTFLAGS CFLAGS CC_SHELL_ESCAPED_FLAGS=1
}

# Prints what Cargo knows about the package of the program, as JSON. It needs use_rust.
program_manifest() {
    cargo metadata --locked --no-deps --format-version 1 | jq -e '.packages[] | select(.default_run == "fencepost")'
}

# The same for the crates in any of the programs, as an array.
contained_crates() {
    local package
    package="$(program_manifest | jq -r .name)"
    crates_in "$package" "${architectures[@]/%/-unknown-linux-gnu}" "$macos_target"
}

# crates_in PACKAGE TARGET...: the same for any package of the workspace in the working directory.
# Macros and build scripts only run during the build. `cargo metadata` alone would add what the features of tests need.
crates_in() {
    local package="$1" targets=("${@:2}") tree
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
