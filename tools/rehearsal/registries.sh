# shellcheck shell=bash
# shellcheck disable=SC2154 # `libraries` sets $work
# The registries of the rehearsal, on loopback. Three are real servers: pypiserver, Verdaccio, and the OCI registry
# Distribution. crates.io, Maven Central and GitHub are mocks. Each requires the password or token "rehearsal".

readonly verdaccio_version=6.1.6
servers=()
# The whole environment of tools/publish.
publish_variables=()

free_port() {
    python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])'
}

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
    for command in docker-registry gpg skopeo; do
        command -v "$command" >/dev/null || missing+=("$command")
    done
    if ((${#missing[@]})); then
        apt-get update -q
        DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 apt-get install -q -y --no-install-recommends gpg-agent "${missing[@]}"
    fi
    use_conda release-helm-4.2.0 kubernetes-helm=4.2.0
    use_pypi pypiserver==2.4.3 passlib==1.7.4 uv==0.13.15
    local prefix="$tools/verdaccio-$verdaccio_version"
    [[ -x "$prefix/node_modules/.bin/verdaccio" ]] ||
        npm install --prefix "$prefix" --ignore-scripts --loglevel error "verdaccio@$verdaccio_version"
    PATH="$prefix/node_modules/.bin:$PATH"
}

start_mocks() {
    local port key gpg=(gpg --homedir "$work/gpg" --batch --quiet --pinentry-mode loopback --passphrase rehearsal)
    mkdir -m 700 "$work/gpg"
    "${gpg[@]}" --quick-generate-key rehearsal ed25519
    key="$("${gpg[@]}" --armor --export-secret-keys)"
    port="$(free_port)"
    mocks="http://127.0.0.1:$port"
    start mocks env GNUPGHOME="$work/gpg" python3 -B tools/rehearsal/mocks/server.py "$port" "$OUTPUT"
    await mocks curl "$mocks"
    export CRATES_INDEX="$mocks/crates" MAVEN_REPOSITORY="$mocks/central/maven2" GITHUB_DOWNLOADS="$mocks/github/download"
    publish_variables+=(
        FENCEPOST_CRATES_INDEX="$CRATES_INDEX" CARGO_REGISTRY_TOKEN=rehearsal
        FENCEPOST_MAVEN_PORTAL="$mocks/central" FENCEPOST_MAVEN_REPOSITORY="$MAVEN_REPOSITORY"
        MAVEN_CENTRAL_USERNAME=rehearsal MAVEN_CENTRAL_PASSWORD=rehearsal MAVEN_GPG_KEY="$key" MAVEN_GPG_PASSPHRASE=rehearsal
        FENCEPOST_GITHUB_API="$mocks/github" GH_TOKEN=rehearsal
    )
}

# fail_upload TEXT N: after N uploads with this text in their path, one fails.
fail_upload() {
    curl --silent --show-error --fail --request POST "$mocks/fail?match=$1&after=$2"
}

start_pypi() {
    local port
    port="$(free_port)"
    mkdir "$work/pypi"
    python3 -c 'from passlib.hash import apr_md5_crypt; print("__token__:" + apr_md5_crypt.hash("rehearsal"))' >"$work/pypi.users"
    # Without --disable-fallback, it would redirect to PyPI.
    start pypi pypi-server run --host 127.0.0.1 --port "$port" --disable-fallback --hash-algo sha256 \
        --passwords "$work/pypi.users" "$work/pypi"
    export PYPI_INDEX="http://127.0.0.1:$port/simple"
    await pypi curl "$PYPI_INDEX"
    publish_variables+=(FENCEPOST_PYPI_UPLOAD="http://127.0.0.1:$port/" FENCEPOST_PYPI_INDEX="$PYPI_INDEX" UV_PUBLISH_TOKEN=rehearsal)
}

start_npm() {
    local port token
    port="$(free_port)"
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
    publish_variables+=(FENCEPOST_NPM_REGISTRY="$NPM_REGISTRY" NPM_TOKEN="$token" npm_config_update_notifier=false)
}

start_oci() {
    OCI_REGISTRY="127.0.0.1:$(free_port)"
    perl -e 'print "rehearsal:", crypt("rehearsal", q{$2b$04$} . "." x 22), "\n"' >"$work/oci.users"
    cat >"$work/oci.yaml" <<YAML
version: 0.1
storage: {filesystem: {rootdirectory: "$work/oci"}}
auth: {htpasswd: {realm: rehearsal, path: "$work/oci.users"}}
http: {addr: "$OCI_REGISTRY"}
YAML
    start oci docker-registry serve "$work/oci.yaml"
    await oci curl "http://$OCI_REGISTRY"
    publish_variables+=(
        FENCEPOST_IMAGE_REPOSITORY="$OCI_REGISTRY/image" FENCEPOST_CHART_REPOSITORY="$OCI_REGISTRY/charts"
        OCI_USERNAME=rehearsal OCI_PASSWORD=rehearsal
    )
}

start_registries() {
    install_tools
    start_mocks
    start_pypi
    start_npm
    start_oci
}
