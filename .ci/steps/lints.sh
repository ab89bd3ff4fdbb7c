# shellcheck shell=bash
# Checks the sources and the dependencies.

# Checks the format of the Rust code.
# Needs: nothing else
step_fmt() {
    cargo fmt --all --check
}

# Lints the Rust code, including the tests and benchmarks.
# Needs: nothing else
step_clippy() {
    cargo clippy --locked --workspace --all-targets -- -D warnings
    # `--all-targets` leaves out a benchmark with `bench = false`.
    cargo clippy --locked --workspace --bench clients -- -D warnings
}

# Builds the documentation of the crates, and fails on a warning.
# Needs: nothing else
# With the examples, dependencies have the same features as for clippy, and are not checked again.
step_rustdoc() {
    RUSTDOCFLAGS="-D warnings" cargo doc --locked --workspace --lib --examples --no-deps --document-private-items
}

# Lints the shell scripts.
# Needs: tools
step_shellcheck() {
    git grep -z -l -E '^#!.*(ba|/)sh$' -- .ci benches clients deploy tests tools ':!*.rs' |
        xargs -0 shellcheck --external-sources --check-sourced
}

# Lints the workflows for GitHub.
# Needs: tools, micromamba
step_workflows() {
    from_conda actionlint=1.7.12 actionlint
    .ci/workflows
}

# Tests .ci/run itself.
# Needs: git
step_ci_runner() {
    tests/repository/ci-runner
}

# Compiles proto/ with protoc, as users do for their stubs.
# Needs: root
# The Rust code comes from another compiler, and the other clients use only some files.
step_protos() {
    install_protoc
    protoc -I proto --descriptor_set_out=/dev/null proto/fencepost/v1/*.proto
}

# Checks that the generated Rust code matches proto/.
# Needs: nothing else
step_generated_code() {
    counted cargo test --locked --manifest-path tools/generator/Cargo.toml --target-dir target/second-workspace
}

# Checks that the client and the usual builds do not compile crates that they do not need.
# Needs: nothing else
step_dependencies() {
    without 'aws-lc-rs|axum|clap|fencepost-guards|openraft|openraft-rt|prometheus-client|sled|sqlx|turmoil-net' -e normal,build -p fencepost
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

# Checks the licenses and sources of the crates, and the banned ones.
# Needs: tools
step_deny() {
    cargo-deny --locked check bans licenses sources
    cargo-deny --locked --manifest-path clients/python/Cargo.toml check bans licenses sources --allow license-not-encountered
}

# Looks for known vulnerabilities in the crates.
# Needs: tools, Internet
# It is a long step, because the same commit can pass today and fail tomorrow.
step_advisories() {
    if cargo-deny --locked fetch db; then
        cargo-deny --locked check --disable-fetch advisories
        cargo-deny --locked --manifest-path clients/python/Cargo.toml check --disable-fetch advisories
    else
        cannot_run "RustSec's database cannot be fetched"
    fi
}

# Checks the format of tools/second-workspace, and that its lock file and Python's have the product's versions.
# Needs: nothing else
step_second_workspace() {
    cargo fmt --all --check --manifest-path tools/second-workspace/Cargo.toml
    has_versions_of_product tools/second-workspace
    has_versions_of_product clients/python
}

# has_versions_of_product WORKSPACE
has_versions_of_product() {
    local different
    different="$(join <(locked_crates Cargo.lock) <(locked_crates "$1/Cargo.lock") |
        awk -v other="$1" '$2 != $3 { print $1 ": the product has " $2 ", " other " has " $3 }')"
    if [[ -n "$different" ]] || ! cargo update --quiet --locked --workspace --manifest-path "$1/Cargo.toml"; then
        printf '%s\n' "$different" "update $1/Cargo.lock as $1/Cargo.toml says" >&2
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
