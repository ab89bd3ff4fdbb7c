# shellcheck shell=bash
# Checks other releases, systems, features and ways to install.

# The releases that can be upgraded node by node.
readonly old_commits=(
    eb3ddfbfe52905de8edfb6a97c258178d50efe58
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
# The builds of these releases share most dependencies, if none of them is optimized.
readonly old_target="$tools/old-target"
readonly rolling_upgrade_test=${upgrade_tests}a_rolling_upgrade

# Compares the public API of the crates with the last release.
# Needs: tools
step_rust_api() {
    from_crates cargo-semver-checks 0.51.0
    .ci/rust-api
}

# Compares the public API of the other four clients with the releases.
# Needs: Go, Java, Node.js, Python
step_client_apis() {
    each_client api
}

# Upgrades three nodes one by one from each release that allows it, and goes back.
# Needs: root, tools
# FENCEPOST_OLD_BINARY names a build to use in place of old_commits.
step_upgrade() {
    if [[ -n "${FENCEPOST_OLD_BINARY:-}" ]]; then
        upgrade_from "$FENCEPOST_OLD_BINARY" "$rolling_upgrade_test"
        return
    fi
    local commit old tests="$upgrade_tests"
    for commit in "${old_commits[@]}"; do
        echo "   from ${commit:0:7}"
        old="$tools/fencepost-$commit"
        [[ -x "$old" ]] || build_old_commit "$commit" "$old"
        upgrade_from "$old" "$tests"
        # The other tests are about calls that only the oldest release lacks.
        tests="$rolling_upgrade_test"
    done
    rm -rf "$old_target"
}

# upgrade_from BINARY TESTS: one test is only for releases that cannot resume a ticket.
upgrade_from() {
    local skipped=()
    if "$1" resume --help &>/dev/null; then skipped=(--skip lets_an_earlier_ticket_resume); fi
    FENCEPOST_OLD_BINARY="$1" long_test system-cluster "$2" "${skipped[@]}"
}

build_old_commit() {
    local old_commit="$1" binary="$2" tree="$tools/old-tree"
    git cat-file -e "$old_commit^{commit}" || {
        echo "commit $old_commit is missing; run 'git fetch --unshallow', or set FENCEPOST_OLD_BINARY" >&2
        return 1
    }
    rm -rf "$tree"
    mkdir -p "$tree"
    # With the time of the commit, Cargo would take the files for those of the release that it has built before.
    git archive "$old_commit" | tar -x --touch -C "$tree"
    (cd "$tree" && cargo build --locked --bin fencepost --target-dir "$old_target" --config profile.dev.opt-level=0)
    cp "$old_target/debug/fencepost" "$binary.new"
    mv "$binary.new" "$binary"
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
    for set in "" fence-sql,fence-conformance fence-sqlite,fence-redis fence-postgres,fence-object-store fence-mysql,fence-http; do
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
