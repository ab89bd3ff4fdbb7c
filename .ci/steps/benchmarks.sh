# shellcheck shell=bash
# Checks that the benchmarks work. Their figures mean nothing here.

# Lints the benchmarks that have separate dependencies, and the generator.
# Needs: root, Go
# The step `clippy` checks the other benchmarks.
step_benchmark_lints() {
    install_protoc # etcd's client generates its code with it
    # Together, they check shared dependencies once. In target/debug, cargo's lock would block the steps that run meanwhile.
    cargo clippy --locked --manifest-path tools/second-workspace/Cargo.toml -p fencepost-peers -p fencepost-driver -p fencepost-generator \
        --target-dir target/second-workspace --all-targets -- -D warnings
    .ci/clients/go etcd
    .ci/clients/go zones
}

# Compiles the programs of benches/clients, and runs each case once.
# Needs: root, tools, Go, Java, Node.js, Python
step_client_benchmark() {
    install_protoc
    cargo clippy --locked --manifest-path benches/clients/rust/Cargo.toml --target-dir target --features etcd-client --all-targets -- -D warnings
    rm -f target/clients/{go/etcd-lock,java/curator-lock,python/kazoo-lock,typescript/etcd3-lock}
    FENCEPOST_TEST_BINARY="$(debug_binary)" benches/clients/run --rounds 1 --duration 200ms --warm-up 1s
}

# Runs each case of benches/zones once, with its checks of mutual exclusion, leaders and delays.
# Needs: root, tools, Go, Java, Python
step_zones_benchmark() {
    FENCEPOST_BINARY="$(debug_binary)" benches/zones/run --rounds 1 --warm-up 1 --allow-busy
}

# Tests the program of benches/overload, and runs each case once, with fewer calls and a whole core. One short recovery follows.
# Needs: root, tools, Go
step_overload_benchmark() {
    CGO_ENABLED=0 go -C benches/overload/clients vet .
    CGO_ENABLED=0 go -C benches/overload/clients test -vet=off .
    FENCEPOST_TEST_BINARY="$(debug_binary)" MILLICORES=1000 BURST=500 CALLS=800 benches/overload/run
    CGO_ENABLED=0 go -C clients/go build -o "$PWD/target/overload-drivers/go/driver" ./driver
    FENCEPOST_TEST_BINARY="$(debug_binary)" DRIVERS=target/overload-drivers MILLICORES=250 WORKERS=30 CLIENTS=3 \
        benches/overload/run recovery go/free/freeze-5
}

# Runs three rounds of benches/login.
# Needs: tools, Python
step_login_benchmark() {
    FENCEPOST_BINARY="$(debug_binary)" benches/login/run 3
}
