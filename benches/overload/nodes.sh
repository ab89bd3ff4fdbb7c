# shellcheck shell=bash
# Starts the nodes of fencepost or etcd, with TLS. It needs quotas.sh and three-nodes.sh.

# The script may add options and environment variables.
read -ra serve_flags <<<"${SERVE_FLAGS:-}"
node_variables=()

# start_node N: starts a node of `system` in the group N, on the data that it has.
start_node() {
    local n=$1 client=https://127.0.0.1:2710$1 peer=https://127.0.0.1:2720$1
    if [[ ${system:?} == etcd ]]; then
        in_group "$n" "${root:?}/target/bench-servers/etcd" --name "$n" --data-dir "data-$n" --log-level error \
            --{listen,advertise}-client-urls="$client" --{listen,initial-advertise}-peer-urls="$peer" \
            --initial-cluster 1=https://127.0.0.1:27201,2=https://127.0.0.1:27202,3=https://127.0.0.1:27203 \
            --{,peer-}cert-file=node.pem --{,peer-}key-file=node-key.pem --{,peer-}trusted-ca-file=ca.pem "${serve_flags[@]}" &>>"node-$n.log" &
        nodes[n - 1]=$!
    else
        start_one "$n" in_group "$n" env "${node_variables[@]}" "${fencepost:?}" serve --access-file access.toml \
            --tls-cert node.pem --tls-key node-key.pem --tls-ca ca.pem "${serve_flags[@]}"
    fi
}
