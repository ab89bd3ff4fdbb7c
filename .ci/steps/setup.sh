# shellcheck shell=bash
# Installs and builds what the other steps need.

readonly deny_version=0.19.0

# Installs the Debian packages and cargo-deny, which the other steps call `tools`.
# Needs: root
# strace watches a node's system calls, mkfs and mount make the disks whose power is cut, and iproute2 and nftables cut networks.
# Tests start private instances of the databases and lock services, so no service needs to run.
step_tools() {
    local missing=()
    command -v strace >/dev/null || missing+=(strace)
    command -v systemd-analyze >/dev/null || missing+=(systemd)
    command -v openssl >/dev/null || missing+=(openssl)
    command -v ip >/dev/null || missing+=(iproute2)
    command -v nft >/dev/null || missing+=(nftables)
    python3 -c 'import venv, ensurepip' 2>/dev/null || missing+=(python3-venv)
    compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null || missing+=(postgresql)
    PATH="$PATH:/usr/sbin" command -v mariadbd >/dev/null || missing+=(mariadb-server)
    command -v redis-server >/dev/null || missing+=(redis-server)
    command -v sqlite3 >/dev/null || missing+=(sqlite3)
    command -v etcd >/dev/null || missing+=(etcd-server)
    command -v etcdctl >/dev/null || missing+=(etcd-client)
    # Debian's package zookeeper would also install a desktop Java.
    [[ -e /usr/share/java/zookeeper.jar ]] || missing+=(libzookeeper-java)
    command -v java >/dev/null || missing+=(default-jre-headless)
    /usr/bin/python3 -c 'import kazoo' 2>/dev/null || missing+=(python3-kazoo)
    command -v mkfs.ext4 >/dev/null || missing+=(e2fsprogs)
    command -v shellcheck >/dev/null || missing+=(shellcheck)
    command -v mount >/dev/null || missing+=(mount)
    command -v curl >/dev/null || missing+=(curl)
    command -v ps >/dev/null || missing+=(procps)
    command -v jq >/dev/null || missing+=(jq)
    command -v setfacl >/dev/null || missing+=(acl)
    /usr/bin/python3 -c 'import yaml' 2>/dev/null || missing+=(python3-yaml)
    [[ -e /usr/share/zoneinfo/Europe/Berlin ]] || missing+=(tzdata)
    ((${#missing[@]} == 0)) || apt_install "${missing[@]}"
    [[ "$(cargo-deny --version 2>/dev/null)" == "cargo-deny $deny_version" ]] || install_deny
}

# Builds the Rust tests, so that a whole run compiles them while other steps wait.
# Needs: nothing else
step_build_tests() {
    cargo test --locked --no-run
    tests/system/run --no-run --test simulation "${system_suites[@]/#/--test=}"
}

# Builds the programs in the other four languages that the system tests start.
# Needs: tools, Go, Java, Node.js, Python
step_build_clients() {
    each_client build
}

apt_install() {
    apt-get update -q
    DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 apt-get install -q -y --no-install-recommends "$@"
}

# from_apt COMMAND PACKAGE: for tools that only one step needs.
from_apt() {
    PATH="$PATH:/usr/sbin" command -v "$1" >/dev/null || apt_install "$2"
}

# from_conda PACKAGE=VERSION COMMAND...: without micromamba, the machine must have the commands.
from_conda() {
    local package="$1" prefix="$tools/${1/=/-}" command
    for command in "${@:2}"; do
        if command -v micromamba >/dev/null; then
            [[ -x "$prefix/bin/$command" ]] || micromamba create -q -y -p "$prefix" --override-channels -c conda-forge "$package"
            mkdir -p "$tools/bin"
            ln -sf "$prefix/bin/$command" "$tools/bin/"
        elif ! command -v "$command" >/dev/null; then
            echo "this step needs $command ($package): install it, or micromamba" >&2
            return 1
        fi
    done
}

# from_crates COMMAND VERSION: a development build, because optimizing takes longer than it saves.
from_crates() {
    [[ "$("$1" --version 2>/dev/null)" != "$1 $2" ]] || return 0
    cargo install --quiet --force --locked --no-default-features --profile dev --config profile.dev.debug=0 \
        --config 'profile.dev.package."*".opt-level=0' --version "$2" --root "$tools" --target-dir "$tools/build" "$1"
    rm -rf "$tools/build"
}

# From conda-forge if the machine has micromamba. Otherwise the build takes two minutes on two cores.
install_deny() {
    mkdir -p "$tools/bin"
    if command -v micromamba >/dev/null &&
        micromamba create -q -y -p "$tools/deny" --override-channels -c conda-forge "cargo-deny=$deny_version"; then
        ln -sf "$tools/deny/bin/cargo-deny" "$tools/bin/"
    else
        from_crates cargo-deny "$deny_version"
    fi
}

install_protoc() {
    from_apt protoc protobuf-compiler
    [[ -e /usr/include/google/protobuf/descriptor.proto ]] || apt_install libprotobuf-dev
}

# These print the path of the program, or FENCEPOST_BINARY.
debug_binary() {
    printenv FENCEPOST_BINARY | grep . || tests/system/run --binary
}

release_binary() {
    printenv FENCEPOST_BINARY | grep . ||
        cargo build --locked --release --bin fencepost --message-format json-render-diagnostics | jq -r '.executable // empty'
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
