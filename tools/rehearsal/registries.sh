# shellcheck shell=bash
# shellcheck disable=SC2154 # `libraries` sets $work
# The registries of the rehearsal, on five ports of loopback, in the order that `tools/publish --rehearsal` expects:
# cargo-http-registry, pypiserver, Verdaccio, the OCI registry Distribution, and portal.py in place of Maven Central.
# The three in the middle require the password or token "rehearsal".

readonly verdaccio_version=6.10.4 crates_server_version=0.1.8
servers=()
# The whole environment of tools/publish.
publish_variables=()

is_free() {
    python3 -c 'import socket, sys; [socket.socket().bind(("127.0.0.1", int(p))) for p in sys.argv[1:]]' "$@" 2>/dev/null
}

# start NAME COMMAND...
start() {
    "${@:2}" </dev/null &>"$work/$1.log" &
    servers+=($!)
}

# await NAME COMMAND...: waits for the server that was started last.
await() {
    local deadline=$((SECONDS + 180))
    until "${@:2}" &>/dev/null; do
        if ((SECONDS > deadline)) || ! kill -0 "${servers[-1]}"; then fail "$1 did not start: $(<"$work/$1.log")"; fi
        sleep 0.3
    done
}

stop_servers() {
    kill "${servers[@]}" 2>/dev/null || true
    wait
}

install_tools() {
    local command missing=()
    for command in docker-registry gpg skopeo unzip; do
        command -v "$command" >/dev/null || missing+=("$command")
    done
    if ((${#missing[@]})); then
        apt-get update -q
        DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 apt-get install -q -y --no-install-recommends gpg-agent "${missing[@]}"
    fi
    use_conda release-helm-4.2.0 kubernetes-helm=4.2.0
    use_pypi pypiserver==2.4.3 passlib==1.10.0 twine==7.0.0
    local prefix="$tools/cargo-http-registry-$crates_server_version"
    [[ -x "$prefix/bin/cargo-http-registry" ]] ||
        cargo install --quiet --locked --debug --root "$prefix" "cargo-http-registry@$crates_server_version"
    PATH="$prefix/bin:$PATH"
    prefix="$tools/verdaccio-$verdaccio_version"
    [[ -x "$prefix/node_modules/.bin/verdaccio" ]] ||
        npm install --prefix "$prefix" --ignore-scripts --loglevel error "verdaccio@$verdaccio_version"
    PATH="$prefix/node_modules/.bin:$PATH"
}

# Cargo looks for all dependencies of a crate on crates.io, also for those that it has just published elsewhere.
# So a directory replaces crates.io, with the locked dependencies and the crates of the release.
start_crates() {
    local crate
    start crates cargo-http-registry --addr 127.0.0.1:0 "$work/crates"
    await crates grep -q api "$work/crates/config.json"
    # That server takes the uploads, but does not return 404 for a missing crate, as a sparse index must.
    start index python3 -m http.server --bind 127.0.0.1 --directory "$work/crates" "$1"
    export CRATES_URL="http://127.0.0.1:$1"
    await index curl "$CRATES_URL"
    mkdir "$work/cargo"
    cargo vendor --locked "$work/vendor" >"$work/cargo/config.toml" 2>"$work/vendor.log" || fail "$(<"$work/vendor.log")"
    for crate in "$OUTPUT"/crates/*.crate; do
        tar -xzf "$crate" -C "$work/vendor"
        sha256sum "$crate" | jq -R '{package: .[:64], files: {}}' >"$work/vendor/$(basename "$crate" .crate)/.cargo-checksum.json"
    done
    publish_variables+=(CARGO_REGISTRIES_REHEARSAL_TOKEN=rehearsal CARGO_HOME="$work/cargo" RUSTUP_HOME="${RUSTUP_HOME:-$HOME/.rustup}")
}

start_pypi() {
    local port="$1"
    mkdir "$work/pypi"
    python3 -c 'from passlib.hash import apr_md5_crypt; print("__token__:" + apr_md5_crypt.hash("rehearsal"))' >"$work/pypi.users"
    # Without --disable-fallback, it would redirect to PyPI.
    start pypi pypi-server run --host 127.0.0.1 --port "$port" --disable-fallback --hash-algo sha256 \
        --passwords "$work/pypi.users" "$work/pypi"
    export PYPI_INDEX="http://127.0.0.1:$port/simple"
    await pypi curl "$PYPI_INDEX"
    publish_variables+=(TWINE_PASSWORD=rehearsal)
}

start_npm() {
    local port="$1" token
    cat >"$work/verdaccio.yaml" <<'YAML'
storage: npm
auth: {htpasswd: {file: npm.users}}
web: {enable: false}
uplinks: {}
packages:
  "**": {access: $all, publish: $authenticated}
YAML
    start npm verdaccio --config "$work/verdaccio.yaml" --listen "127.0.0.1:$port"
    export NPM_REGISTRY="http://127.0.0.1:$port"
    await npm curl "$NPM_REGISTRY"
    token="$(curl --silent --show-error --fail --request PUT --json '{"name": "rehearsal", "password": "rehearsal"}' \
        "$NPM_REGISTRY/-/user/org.couchdb.user:rehearsal" | jq -er .token)"
    publish_variables+=(NPM_TOKEN="$token" npm_config_update_notifier=false)
}

start_oci() {
    OCI_REGISTRY="127.0.0.1:$1"
    perl -e 'print "rehearsal:", crypt("rehearsal", q{$2b$04$} . "." x 22), "\n"' >"$work/oci.users"
    cat >"$work/oci.yaml" <<YAML
version: 0.1
storage: {filesystem: {rootdirectory: "$work/oci"}}
auth: {htpasswd: {realm: rehearsal, path: "$work/oci.users"}}
http: {addr: "$OCI_REGISTRY"}
YAML
    start oci docker-registry serve "$work/oci.yaml"
    await oci curl "http://$OCI_REGISTRY"
    publish_variables+=(OCI_USERNAME=rehearsal OCI_PASSWORD=rehearsal)
}

start_maven() {
    local key gpg=(gpg --homedir "$work/gpg" --batch --quiet --pinentry-mode loopback --passphrase rehearsal)
    mkdir -m 700 "$work/gpg" "$work/maven"
    "${gpg[@]}" --quick-generate-key rehearsal ed25519
    key="$("${gpg[@]}" --armor --export-secret-keys)"
    start maven env --chdir "$work/maven" python3 "$ROOT/tools/rehearsal/portal.py" "$1"
    export MAVEN_REPOSITORY="http://127.0.0.1:$1"
    await maven curl "$MAVEN_REPOSITORY"
    publish_variables+=({MAVEN_CENTRAL_{USERNAME,PASSWORD},MAVEN_GPG_PASSPHRASE}"=rehearsal" MAVEN_GPG_KEY="$key")
}

start_registries() {
    install_tools
    for first_port in {22400..22490..10}; do
        # shellcheck disable=SC2046 # five numbers
        if is_free $(seq "$first_port" $((first_port + 4))); then break; fi
    done
    start_crates "$first_port"
    start_pypi $((first_port + 1))
    start_npm $((first_port + 2))
    start_oci $((first_port + 3))
    start_maven $((first_port + 4))
}
