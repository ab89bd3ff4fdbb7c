# shellcheck shell=bash
# The client libraries and the web page.

readonly rust_conformance_tests=languages::rust::
# Only `conformance_full` runs these.
readonly slow_conformance_tests=(languages::wrong:: ::unused_members ::member_with_a_wrong_certificate)

# The programs that the Rust tests start.
step_clients() {
    each_client build
}

# The generated code, the lints and the unit tests of one client.
step_go() { .ci/clients/go check; }
step_java() { .ci/clients/java check; }
step_python() { .ci/clients/python check; }
step_typescript() { .ci/clients/typescript check; }

# The step `system` has Rust's cases. Variants of `failed_nodes` and `one_name_for_all_nodes` run only there.
step_conformance() {
    local language later=(
        "$rust_conformance_tests" "${slow_conformance_tests[@]}"
        ::python_async::{all_nodes_down,scheduled_jobs,tls_and_access}
    )
    each_client build
    for language in "${languages[@]}"; do
        later+=("::$language::"{many_leases_on_five_nodes,one_name_with_tls,unreliable_lookups})
    done
    suite_tests system-cluster "$conformance_tests" "$stack_tests" "${later[@]/#/--skip=}"
}

step_conformance_full() {
    each_client build
    suite_tests system-cluster "$conformance_tests" --include-ignored
}

# The conformance suite without streams.
step_single_calls() {
    each_client build
    FENCEPOST_TEST_SINGLE_CALLS=1 suite_tests system-cluster "$conformance_tests" --skip ::streams
}

# Other versions of dependencies, and slow checks.
step_clients_long() {
    FENCEPOST_BINARY="$(debug_binary)" each_client long
}

# The tests of each client under the usual tracers of its language.
step_traced() {
    FENCEPOST_BINARY="$(debug_binary)" each_client traced
}

# Programs for the released clients still compile.
step_client_apis() {
    each_client api
}

# The Rust client and its example listener under OpenTelemetry. A separate package, so that no other build compiles OpenTelemetry.
step_opentelemetry() {
    local package=(--locked --manifest-path tests/integrations/opentelemetry/Cargo.toml --target-dir target)
    cargo clippy "${package[@]}" --all-targets -- -D warnings
    cargo test "${package[@]}"
}

# Compiles the programs of benches/clients, and runs each case once.
step_client_benchmark() {
    install_protoc
    cargo clippy --locked --manifest-path benches/clients/rust/Cargo.toml --target-dir target --features etcd-client --all-targets -- -D warnings
    rm -f target/clients/{go/etcd-lock,java/curator-lock,python/kazoo-lock,typescript/etcd3-lock}
    FENCEPOST_TEST_BINARY="$(debug_binary)" benches/clients/run --rounds 1 --duration 200ms --warm-up 1s
}

# Runs each case of benches/zones once. Its checks of mutual exclusion, leaders and delays apply, but its figures mean nothing.
step_zones_benchmark() {
    FENCEPOST_BINARY="$(debug_binary)" benches/zones/run --rounds 1 --warm-up 1 --allow-busy
}

# Runs each case of benches/overload once, with fewer calls and a whole core. Its figures mean nothing.
step_overload_benchmark() {
    CGO_ENABLED=0 go -C benches/overload/clients vet .
    FENCEPOST_TEST_BINARY="$(debug_binary)" MILLICORES=1000 BURST=500 CALLS=800 benches/overload/run
}

# Runs subcommands of each script in .ci/clients. Two languages run at a time, because each often waits for downloads.
each_client() {
    export -f one_client
    printf '%s\n' "${languages[@]}" | xargs -P 2 -I{} bash -c 'one_client "$@"' - {} "$@"
}

one_client() {
    local language="$1" command output
    for command in "${@:2}"; do
        SECONDS=0
        output="$(".ci/clients/$language" "$command" 2>&1)" || {
            printf '%s\n' "$output" "FAILED: .ci/clients/$language $command"
            return 1
        }
        printf '%s\n' "$output" "   $language $command: $SECONDS s"
    done
}

step_page() {
    .ci/ui check
}

# FENCEPOST_SCREENSHOTS names a directory for pictures of the page.
step_browser() {
    from_apt chromium chromium
    [[ -z "${FENCEPOST_SCREENSHOTS:-}" || -d /usr/share/fonts/opentype/inter ]] || apt_install fonts-inter
    FENCEPOST_BINARY="$(debug_binary)" .ci/ui test
}
