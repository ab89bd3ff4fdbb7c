# shellcheck shell=bash
# Runs whole clusters on simulated time.

# Runs the scripted cases that are too slow for `cargo test`, and the first seeds.
# Needs: tools
step_simulation() {
    suite_tests simulation --ignored
}

# Searches 2,000 new seeds for a broken promise.
# Needs: nothing else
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

# Causes one fault at each step of a change of the members or the leader, and each fault of one node's network.
# Needs: nothing else
# The step `simulation` tries only a few of these cases.
step_fault_at_each_step() {
    FENCEPOST_SIMULATION_SEEDS=0..5000 cargo test --locked --package fencepost-simulation --profile simulation -- steps:: --ignored --nocapture
    FENCEPOST_SIMULATION_SEEDS=0..252 cargo test --locked --package fencepost-simulation --profile simulation -- no_filter_at --ignored --nocapture
}

# Shows that the simulation finds each deliberate bug in tests/simulation/planted.
# Needs: tools, git
step_planted_bugs() {
    .ci/planted
}

# Checks that the patches with those bugs still apply.
# Needs: git
step_planted_patches() {
    git apply --check tests/simulation/planted/*.patch
}
