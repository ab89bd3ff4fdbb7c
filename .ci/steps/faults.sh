# shellcheck shell=bash
# Searches for rare failures of real nodes and parsers.

readonly fuzz_targets="commands snapshots journal runs identity sequencer headers"

# Tests each parser with libFuzzer.
# Needs: C++
# It is a separate package, so that no other build compiles libFuzzer. The parsers are safe Rust and need no sanitizer, so
# stable Rust is enough.
step_fuzz() {
    from_apt c++ g++
    local package=(--locked --manifest-path tests/parsers/fuzz/Cargo.toml --target-dir target/fuzz --example fuzz)
    cargo clippy "${package[@]}" -- -D warnings
    local flags=(
        -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-{level=4,inline-8bit-counters,pc-table,trace-compares}
        --cfg fuzzing -Cllvm-args=-{simplifycfg-branch-fold-threshold=0,sanitizer-coverage-stack-depth}
        -Cdebug-assertions -Ccodegen-units=16
    )
    # With a target, the flags do not apply to build scripts.
    RUSTFLAGS="${flags[*]}" cargo build "${package[@]}" --profile no-lto --target "$(rustc --print host-tuple)"
    local target
    for target in ${FENCEPOST_FUZZ_TARGETS:-$fuzz_targets}; do
        fuzz_target "$target"
    done
}

# The corpus stays in target/, so the next run continues with it and begins with the inputs that failed.
fuzz_target() {
    local corpus="target/fuzz/corpus/$1" log="target/fuzz/$1.log"
    mkdir -p "$corpus"
    FENCEPOST_FUZZ_TARGET="$1" FENCEPOST_FUZZ_CORPUS="$corpus" "target/fuzz/$(rustc --print host-tuple)/no-lto/examples/fuzz" "$corpus" \
        -dict=tests/parsers/fuzz/dictionary.txt -artifact_prefix="$corpus/" \
        -max_total_time="${FENCEPOST_FUZZ_SECS:-300}" -max_len=20000 -timeout=10 2>"$log" || {
        grep -v '^#[0-9]' "$log" | tail -n 40
        return 1
    }
    echo "   $1: $(grep -w DONE "$log")"
}

# Lets a disk hang for a long time during an election.
# Needs: root, tools
step_hanging_disk() {
    long_test system-raft "$hang_tests"
}

# Cuts the power after each system call, in more directories and second starts than `cargo test`.
# Needs: tools
step_power_cuts() {
    local -x FENCEPOST_TEST_FULL=1
    FENCEPOST_POWER_DIRECTORIES=10 suite_tests storage crash_points::
    FENCEPOST_POWER_SECOND_STARTS=100 suite_tests storage crash_points::{a_start_survives,the_first_start,a_second_start}
}

# Checks the histories of the chaos tests with a second checker, Porcupine.
# Needs: root, tools, Go
step_porcupine() {
    .ci/porcupine
}

# Causes all faults in random order, for 30 minutes.
# Needs: root, tools, FUSE
step_soak() {
    FENCEPOST_SOAK_SECS="${FENCEPOST_SOAK_SECS:-1800}" long_test system-cluster "$soak_tests"
}
