# shellcheck shell=bash
# Checks other releases, systems, features and ways to install.

# Builds and runs the examples and README programs of the last release with this tree, in all five languages.
# Needs: root, tools, C++, Go, Java, Node.js, Python
step_released_programs() {
    local binary language
    binary="$(debug_binary)"
    for language in rust "${languages[@]}"; do
        FENCEPOST_BINARY="$binary" .ci/databases .ci/released-programs "$language"
    done
    FENCEPOST_TEST_CLIENTS="$PWD/target/released-programs/target/clients" suite_tests system-cluster --exact \
        languages::{go,java,python,typescript}::{example,service} languages::{python::{django,wsgi},typescript::fastify}_service
}

# Upgrades three nodes one by one from the last release and back, finalized or not. Also runs its commands against new nodes.
# Needs: root, tools
# FENCEPOST_OLD_BINARY names a debug build of that release, which saves the build.
step_upgrade() {
    local commit old="${FENCEPOST_OLD_BINARY:-}"
    if [[ -z "$old" ]]; then
        commit="$(<tests/compatibility/last_release/commit)"
        old="$tools/fencepost-$commit"
        [[ -x "$old" ]] || build_old_commit "$commit" "$old"
    fi
    FENCEPOST_OLD_BINARY="$old" long_test system-cluster "$upgrade_tests"
}

build_old_commit() {
    local old_commit="$1" binary="$2" tree="$tools/old-tree"
    git cat-file -e "$old_commit^{commit}" || {
        echo "commit $old_commit is missing; run 'git fetch --unshallow', or set FENCEPOST_OLD_BINARY" >&2
        return 1
    }
    rm -rf "$tree"
    mkdir -p "$tree"
    git archive "$old_commit" | tar -x -C "$tree"
    (cd "$tree" && cargo build --locked --bin fencepost --target-dir target --config profile.dev.opt-level=0)
    mv "$tree/target/debug/fencepost" "$binary"
    rm -rf "$tree"
}

# Lints each feature of the crates without the others that share code with it.
# Needs: nothing else
# The step `clippy` has all of them together.
step_features() {
    local set
    for set in "" sqlite,redis postgres,object-store mysql,http; do
        echo "   fencepost-guards: ${set:-none}"
        cargo clippy --quiet --locked -p fencepost-guards --lib --features "$set" -- -D warnings
    done
    for set in "" testing; do
        echo "   fencepost: ${set:-none}"
        cargo clippy --quiet --locked -p fencepost --lib --no-default-features --features "$set" -- -D warnings
    done
    # Without what the tests add to its dependencies.
    echo "   fencepost-cli: none, then the default"
    cargo clippy --quiet --locked -p fencepost-cli --bins --no-default-features -- -D warnings
    cargo clippy --quiet --locked -p fencepost-cli --bins -- -D warnings
}

# Lints the Rust code for macOS and Windows.
# Needs: micromamba
step_other_systems() {
    .ci/portable
}

# Checks the files and the install commands in a clone with the defaults of Git for Windows.
# Needs: tools
step_windows() {
    .ci/windows quick
}

# Installs the program and the five clients as users do, also from such a clone.
# Needs: tools, Go, Java, Node.js, Python
step_installs() {
    .ci/installs
    .ci/windows clients
}
