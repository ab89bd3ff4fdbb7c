# shellcheck shell=bash
# Starts nodes for the tests of the JSON API. Node N has the client port 7099 + N, as with `fencepost dev`.

readonly tls_options=(--tls-cert node.pem --tls-key node-key.pem --tls-ca ca.pem --access-file access.toml)
declare -A node_pids

# start_node ID PEERS [OPTION...]
start_node() {
    FENCEPOST_JOIN=false fencepost serve --issuer dev --data-dir "data-$1" --peers "$2" --listen "127.0.0.1:$((7099 + $1))" \
        --peer-listen "127.0.0.1:$((7199 + $1))" --http-listen "127.0.0.1:$((7299 + $1))" "${@:3}" >>"node-$1.log" 2>&1 &
    node_pids[$1]=$!
}

# kill_node ID
kill_node() {
    kill -KILL "${node_pids[$1]}"
    wait "${node_pids[$1]}" 2>/dev/null || true
}

# cluster_id ENDPOINT [OPTION...]
cluster_id() {
    fencepost status --output json --endpoints "$@" | jq -er .cluster_id
}

# stop_process PID
stop_process() {
    kill "$1"
    wait "$1" || true
}

# issue_certificate NAME CA EXTENSION...: for certificates that `fencepost cert` does not create.
issue_certificate() {
    {
        openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1" -keyout "$1-key.pem" |
            openssl x509 -req -CA "$2.pem" -CAkey "$2-key.pem" -extfile <(printf '%s\n' "${@:3}") -out "$1.pem"
    } >>commands.log 2>&1
}

# Creates the files of $tls_options. The caller `billing` may use all resources, with a certificate or a token.
# `limited` may use those below limited/, but may have no grant.
write_credentials() {
    {
        fencepost cert ca
        fencepost cert node 127.0.0.1 localhost --out node
        fencepost cert client billing.internal --out billing
        fencepost token >billing.secret
        fencepost token >limited.secret
    } >>commands.log 2>&1
    head -n 1 billing.secret >billing.token
    head -n 1 limited.secret >limited.token
    echo "Authorization: Bearer $(<billing.token)" >billing.header
    cat >access.toml <<END
[billing]
certificates = ["billing.internal"]
tokens = ["$(tail -n 1 billing.secret)"]
hold = ["*"]
admit = ["*"]

[limited]
tokens = ["$(tail -n 1 limited.secret)"]
hold = ["limited/"]
max_grants = 0
END
}

# Starts a cluster of one node with TLS.
start_secured_node() {
    write_credentials
    start_node 1 1=127.0.0.1:7200 "${tls_options[@]}"
    within 60 curl --silent --show-error --fail --cacert ca.pem https://localhost:7300/readyz
}
