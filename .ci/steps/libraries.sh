# shellcheck shell=bash
# Tests the client libraries.

readonly rust_conformance_tests=languages::rust::
# Only `conformance_full` runs these.
readonly slow_conformance_tests=(
    languages::wrong:: ::unused_members ::member_with_a_wrong_certificate ::thousands_of_waiters ::closing_with_many_locks
    ::hand_over_across_zones
)

# Checks the generated code, the lints and the unit tests of the Go client.
# Needs: tools, Go
step_go() { .ci/clients/go check; }

# Runs the lints and the unit tests of the Java client.
# Needs: Java
step_java() { .ci/clients/java check; }

# Builds the Python client, and checks its generated code, its lints and its unit tests. Also lints the Python scripts.
# Needs: Python
step_python() { .ci/clients/python check; }

# Checks the generated code, the lints and the unit tests of the TypeScript client.
# Needs: tools, Node.js
step_typescript() { .ci/clients/typescript check; }

# Runs the shared cases and the conformance suite, for the clients other than Rust's.
# Needs: root, tools, Go, Java, Node.js, Python
# The steps `tests` and `system` have Rust's. Variants of `failed_nodes` and `one_name_for_all_nodes` run only there.
step_conformance() {
    local language later=(
        "$rust_conformance_tests" "${slow_conformance_tests[@]}"
        ::python_async::{all_nodes_down,many_locks,scheduled_jobs,tls_and_access}
        # The shared cases test the same calls.
        ::calls_for_several ::calls_for_slots
    )
    each_client build
    shared_cases
    for language in "${languages[@]}"; do
        later+=("::$language::"{many_leases_on_five_nodes,one_name_with_tls,unreliable_lookups})
    done
    suite_tests system-cluster "$conformance_tests" "$stack_tests" "${later[@]/#/--skip=}"
}

# Runs the conformance suite for all five clients, with its slow cases and all variants.
# Needs: root, tools, Go, Java, Node.js, Python
step_conformance_full() {
    each_client build
    shared_cases
    suite_tests system-cluster "$conformance_tests" --include-ignored
}

# Runs the conformance suite without streams.
# Needs: root, tools, Go, Java, Node.js, Python
step_single_calls() {
    each_client build
    FENCEPOST_TEST_SINGLE_CALLS=1 suite_tests system-cluster "$conformance_tests" --skip ::streams --skip ::many_locks
}

# Tests the clients with other versions of their dependencies, and in whole applications.
# Needs: tools, Go, Java, Node.js, Python
step_clients_long() {
    FENCEPOST_BINARY="$(debug_binary)" each_client long
}

# Tests each client under the usual tracers of its language.
# Needs: tools, Go, Java, Node.js, Python
step_tracers() {
    FENCEPOST_BINARY="$(debug_binary)" each_client traced
}

# Tests the Rust client and its example listener under OpenTelemetry.
# Needs: nothing else
# It is a separate package, so that no other build compiles OpenTelemetry.
step_opentelemetry() {
    local package=(--locked --manifest-path tests/integrations/opentelemetry/Cargo.toml --target-dir target)
    cargo clippy "${package[@]}" --all-targets -- -D warnings
    cargo test "${package[@]}"
}

# Each language starts four drivers, so more languages at once would delay their calls.
shared_cases() {
    counted cargo test --locked --test cases -- --ignored --test-threads 2
}
