# shellcheck shell=bash
# Runs the tests of the server, the commands and the Rust client.

# The suites of tests/system, except for those that have their own step.
mapfile -t system_suites < <(sed -n 's/^name = "\(system-.*\)"/\1/p' tests/system/Cargo.toml | grep -vxE 'system-(guards|probe)')

# Runs the README's `cargo test`.
# Needs: nothing else
step_tests() {
    counted cargo test --locked --no-fail-fast
}

# Runs the unit tests of the commands that need root or a tool.
# Needs: root, tools
step_root_unit_tests() {
    counted cargo test --locked --bin fencepost -- --ignored
}

# Runs tests/system: failing networks and disks, load, and the conformance suite for the Rust client.
# Needs: root, tools
# So each change of the server meets all cases of that suite.
step_system() {
    system_tests "${client_tests[@]/#/--skip=}"
    suite_tests system-cluster "$rust_conformance_tests" "${slow_conformance_tests[@]/#/--skip=}"
}

# Runs the tests that have a deadline on the real clock, one at a time.
# Needs: root, tools
# These are the ignored tests of tests/system that no other step claims.
step_timed() {
    system_tests --ignored --test-threads 1 "${client_tests[@]/#/--skip=}" "${long_tests[@]/#/--skip=}" --skip "$soak_tests"
}

# Runs the Rust tests with all rounds and combinations, and with new seeds.
# Needs: root, tools
# See tests/support/size.rs.
step_tests_full() {
    local -x FENCEPOST_TEST_FULL=1 FENCEPOST_HOSTILE_SECS=25
    counted tests/system/run --tests --no-fail-fast -- "${client_tests[@]/#/--skip=}"
    counted tests/system/run --tests --no-fail-fast -- --ignored --test-threads 1 "${client_tests[@]/#/--skip=}" "${long_tests[@]/#/--skip=}"
}

# Shows that `cargo test` needs no privileges and no tools.
# Needs: Debian
step_tests_without_root() {
    counted cargo test --locked --no-fail-fast --config "target.'cfg(unix)'.runner = '$PWD/.ci/bare'"
}

long_test() {
    FENCEPOST_CHAOS_SEED="${FENCEPOST_CHAOS_SEED:-$EPOCHSECONDS}" suite_tests "$@" --include-ignored --nocapture
}

system_tests() {
    counted tests/system/run --no-fail-fast "${system_suites[@]/#/--test=}" -- "$@"
}

suite_tests() {
    counted tests/system/run --no-fail-fast --test "$1" -- "${@:2}"
}

# Ends with all failures and the sum, because cargo prints one result for each binary. Unlike cargo, it fails if no test ran.
counted() {
    local log="target/ci-$current.log" status=0
    mkdir -p target
    "$@" 2>&1 | tee "$log" || status=$?
    grep -E '^test .* FAILED$' "$log" || true
    grep -A 4 -E "^thread '.*' .*panicked at" "$log" || true
    awk '/^test result: / { passed += $4; failed += $6; later += $8 + $12 }
        END { printf "tests: %d passed, %d failed, %d left to other steps\n", passed, failed, later; exit passed == 0 }' "$log" || status=$?
    return "$status"
}
