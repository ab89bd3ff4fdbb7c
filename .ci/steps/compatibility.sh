# shellcheck shell=bash
# Other ways to build and install, and the program for the steps that run it.

# Each feature without the others that share code with it. The clippy step has all of them together.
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

step_portable() {
    .ci/portable
}

step_rust_api() {
    from_crates cargo-semver-checks 0.51.0
    .ci/rust-api
}

step_installs() {
    .ci/installs
    .ci/windows clients
}

step_windows() {
    .ci/windows quick
}

# These print the path of the program, or FENCEPOST_BINARY.
debug_binary() {
    printenv FENCEPOST_BINARY | grep . || tests/system/run --binary
}

release_binary() {
    printenv FENCEPOST_BINARY | grep . ||
        cargo build --locked --release --bin fencepost --message-format json-render-diagnostics | jq -r '.executable // empty'
}
