# shellcheck shell=bash
# Searches for rare failures. All steps are long.

readonly fuzz_targets="commands snapshots journal runs identity sequencer headers"

# A separate package, so that no other build compiles libFuzzer. The parsers are safe Rust and need no sanitizer, so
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

# A disk that hangs for a long time during an election.
step_hang() {
    long_test system-raft "$hang_tests"
}

# The step `tests` has fewer directories, and only some of the second starts.
step_cuts() {
    local -x FENCEPOST_TEST_FULL=1
    FENCEPOST_POWER_DIRECTORIES=10 suite_tests storage crash_points::
    FENCEPOST_POWER_SECOND_STARTS=100 suite_tests storage crash_points::{a_start_survives,the_first_start,a_second_start}
}

# From 1,000 seeds on, the search also fails if it has missed a situation. The clock gives each run new seeds.
step_seeds() {
    local first=$((EPOCHSECONDS * 100))
    local seeds="${FENCEPOST_SIMULATION_SEEDS:-$first..$((first + 2000))}"
    FENCEPOST_SIMULATION_SEEDS="$seeds" counted cargo --locked simulate || {
        grep 'repeat it: ' "target/ci-$current.log" || true
        echo "To repeat the whole search on this commit: FENCEPOST_SIMULATION_SEEDS=$seeds .ci/run seeds"
        return 1
    }
}

# The step `simulation` tries only a few of these cases.
step_steps() {
    FENCEPOST_SIMULATION_SEEDS=0..5000 cargo test --locked --package fencepost-simulation --profile simulation -- steps:: --ignored --nocapture
    FENCEPOST_SIMULATION_SEEDS=0..252 cargo test --locked --package fencepost-simulation --profile simulation -- no_filter_at --ignored --nocapture
}

step_planted() {
    .ci/planted
}

step_porcupine() {
    .ci/porcupine
}

step_soak() {
    FENCEPOST_SOAK_SECS="${FENCEPOST_SOAK_SECS:-1800}" long_test system-cluster "$soak_tests"
}
