# shellcheck shell=bash
# Checks that run no test.

step_fmt() {
    cargo fmt --all --check
}

step_clippy() {
    cargo clippy --locked --workspace --all-targets -- -D warnings
    # `--all-targets` leaves out a benchmark with `bench = false`.
    cargo clippy --locked --workspace --bench clients -- -D warnings
}

# The second workspace, without a build: its format, and that its lock file is complete and has the product's versions.
step_side() {
    local advice="update tools/second-workspace/Cargo.lock as tools/second-workspace/Cargo.toml says" different
    cargo fmt --all --check --manifest-path tools/second-workspace/Cargo.toml
    different="$(join <(locked_crates Cargo.lock) <(locked_crates tools/second-workspace/Cargo.lock) |
        awk '$2 != $3 { print $1 ": the product has " $2 ", tools/second-workspace has " $3 }')"
    if [[ -n "$different" ]] || ! cargo update --quiet --locked --workspace --manifest-path tools/second-workspace/Cargo.toml; then
        printf '%s\n' "$different" "$advice" >&2
        return 1
    fi
}

# Prints lines such as `syn@2 2.0.1` and `rand@0.10 0.10.3`. Cargo takes one version from each such range.
locked_crates() {
    awk -F '"' '/^name = / { name = $2 }
        /^version = / { version = $2 }
        /^source = / { match(version, /^(0\.)*[0-9]+/); print name "@" substr(version, 1, RLENGTH), version }' "$1" |
        sort -k 1b,1
}

# The benchmarks that have their own dependencies. The steps `clippy` and `page` check the others.
step_benches() {
    install_protoc # etcd's client generates its code with it
    # Together, they check shared dependencies once. In target/debug, cargo's lock would block the steps that run meanwhile.
    cargo clippy --locked --manifest-path tools/second-workspace/Cargo.toml -p fencepost-peers -p fencepost-driver -p fencepost-generator \
        --target-dir target/second-workspace --all-targets -- -D warnings
    .ci/clients/go etcd
    .ci/clients/go zones
}

# Users generate their stubs with protoc. The Rust code comes from another compiler, and the other clients use only some files.
step_protos() {
    install_protoc
    protoc -I proto --descriptor_set_out=/dev/null proto/fencepost/v1/*.proto
}

step_generated() {
    counted cargo test --locked --manifest-path tools/generator/Cargo.toml --target-dir target/second-workspace
}

# With the examples, dependencies have the same features as for clippy, and are not checked again.
step_docs() {
    RUSTDOCFLAGS="-D warnings" cargo doc --locked --workspace --lib --examples --no-deps --document-private-items
}

# What a program gets that adds the client, and what `cargo build` and `cargo test` compile.
step_dependencies() {
    without 'aws-lc-rs|axum|clap|openraft|openraft-rt|prometheus-client|sled|sqlx|turmoil-net' -e normal,build -p fencepost
    without 'fencepost-(parsers|testing)|libsqlite3-sys|redis|sqlx|turmoil-net' -e normal,build
    without 'fuser|stateright' -e normal,build,dev
}

# without CRATES ARGUMENT...: `cargo tree` with these arguments has none of the crates.
without() {
    local tree
    tree="$(cargo tree --locked "${@:2}" --prefix none | awk 'NF { print $1 }' | sort -u)"
    if grep -xE "$1" <<<"$tree"; then
        echo "cargo tree ${*:2} must not have the crates above" >&2
        return 1
    fi
    echo "   ${*:2}: $(wc -l <<<"$tree") crates"
}

step_deny() {
    cargo-deny --locked check bans licenses sources
}

# Long, because the same commit can pass today and fail tomorrow.
step_advisories() {
    if cargo-deny --locked fetch db; then
        cargo-deny --locked check --disable-fetch advisories
    else
        cannot_run "RustSec's database cannot be fetched"
    fi
}

step_scripts() {
    git grep -z -l -E '^#!.*(ba|/)sh$' -- .ci benches clients deploy tests ':!*.rs' |
        xargs -0 shellcheck --external-sources --check-sourced
}

step_runner() {
    tests/repository/long-run
}

step_workflows() {
    from_conda actionlint=1.7.12 actionlint
    .ci/workflows
}

# The long step `planted` needs them.
step_patches() {
    git apply --check tests/simulation/planted/*.patch
}
