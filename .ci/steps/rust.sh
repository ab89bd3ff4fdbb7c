# shellcheck shell=bash
# The Rust tests.

# The suites of tests/system, except for those that have their own step.
mapfile -t system_suites < <(sed -n 's/^name = "\(system-.*\)"/\1/p' tests/system/Cargo.toml | grep -vxE 'system-(guards|probe)')

step_build() {
    cargo test --locked --no-run
    tests/system/run --no-run --test simulation "${system_suites[@]/#/--test=}"
}

# The README's test command, after the unit tests that need root or a tool.
step_tests() {
    counted cargo test --locked --bin fencepost -- --ignored
    counted cargo test --locked --no-fail-fast
}

# Includes the conformance suite for the Rust client, so that each change of the server meets all of its cases.
step_system() {
    system_tests "${client_tests[@]/#/--skip=}"
    suite_tests system-cluster "$rust_conformance_tests" "${slow_conformance_tests[@]/#/--skip=}"
}

step_guards() {
    suite_tests system-guards
}

step_probe() {
    suite_tests system-probe
}

# The ignored tests of these suites that no other step claims.
step_timed() {
    system_tests --ignored --test-threads 1 "${client_tests[@]/#/--skip=}" "${long_tests[@]/#/--skip=}" --skip "$soak_tests"
}

step_simulation() {
    suite_tests simulation --ignored
}

# New seeds for faults, and all rounds and combinations: see tests/support/size.rs.
step_tests_full() {
    local -x FENCEPOST_TEST_FULL=1 FENCEPOST_HOSTILE_SECS=25
    counted tests/system/run --tests --no-fail-fast -- "${client_tests[@]/#/--skip=}"
    counted tests/system/run --tests --no-fail-fast -- --ignored --test-threads 1 "${client_tests[@]/#/--skip=}" "${long_tests[@]/#/--skip=}"
}

# Plain `cargo test` needs no privileges and no tools.
step_bare() {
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
