# shellcheck shell=bash
# The Rust tests.

step_build() {
    cargo test --locked --no-run
}

step_tests() {
    all_suites "$soak_tests" "$id_window_test"
}

# All seeds, rounds and combinations: see tests/support/size.rs.
step_tests_full() {
    FENCEPOST_TEST_FULL=1 FENCEPOST_HOSTILE_SECS=25 all_suites
}

# The README's test command, plus the ignored tests: those fail if the machine lacks what they need. It continues after a
# failure, and ends with all failures and the sum, because cargo prints one result for each binary. It skips its arguments.
all_suites() {
    mkdir -p target
    local status=0
    local later=("$@" "$conformance_tests" "$stack_tests" "$upgrade_tests" "$hang_tests" "$new_postgres_tests" "$experiment_tests")
    cargo test --locked --no-fail-fast -- --include-ignored "${later[@]/#/--skip=}" 2>&1 |
        tee target/ci-tests.log || status=$?
    grep -E '^test .* FAILED$' target/ci-tests.log || true
    grep -A 4 -E "^thread '.*' .*panicked at" target/ci-tests.log || true
    awk '/^test result: / { passed += $4; failed += $6; ignored += $8; later += $12 }
        END { printf "tests: %d passed, %d failed, %d ignored, %d left to other steps\n", passed, failed, ignored, later
              exit passed == 0 || ignored > 0 }' \
        target/ci-tests.log || status=$?
    return "$status"
}

# Plain `cargo test` needs no privileges and no tools.
step_bare() {
    cargo test --locked --no-fail-fast --config "target.'cfg(unix)'.runner = '$PWD/.ci/bare'"
}

long_test() {
    suite_tests "$@" --nocapture
}

# Runs tests of one suite. cargo alone would also succeed if the filter matched no test.
suite_tests() {
    local log="target/ci-$current.log"
    mkdir -p target
    cargo test --locked --test "$1" -- --include-ignored "${@:2}" 2>&1 | tee "$log"
    grep -q '^test result: ok\. [1-9]' "$log"
}
