# shellcheck shell=bash disable=SC2154 # the calling script sets $root
# An API server and a controller manager for one test. kubectl and helm use them.

# start_api_server ADDRESS SERVICE_RANGE: the address must exist.
start_api_server() {
    # Commands of the guide that run in the root of the repository find the chart here.
    ln -s "$root/deploy" deploy
    etcd --data-dir /run/etcd >etcd.log 2>&1 &
    openssl genrsa -out accounts.pem 2048 2>/dev/null
    local token host="$1"
    [[ "$host" != *:* ]] || host="[$host]"
    token="$(openssl rand -hex 16)"
    echo "$token,admin,admin,system:masters" >tokens.csv
    kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address "$1" --cert-dir api --kubelet-preferred-address-types InternalIP \
        --service-cluster-ip-range "$2" --token-auth-file tokens.csv --service-account-issuer test \
        --service-account-key-file accounts.pem --service-account-signing-key-file accounts.pem >api-server.log 2>&1 &
    within 120 test -s api/apiserver.crt
    {
        kubectl config set-cluster test --server "https://$host:6443" --certificate-authority api/apiserver.crt --embed-certs
        kubectl config set-credentials admin --token "$token"
        kubectl config set-context test --cluster test --user admin
        kubectl config use-context test
    } >/dev/null
    within 240 kubectl get --raw /readyz
}

# Without machines, so pods are created and admitted, but never start. The default namespace is `locks`.
start_control_plane() {
    ip address add 192.0.2.1/32 dev lo
    start_api_server 192.0.2.1 198.51.100.0/24
    kubectl config set-context test --namespace locks >/dev/null
    start_controllers MaxUnavailableStatefulSet=false
}

# start_controllers FEATURE_GATES: replaces the controller manager, if one runs.
start_controllers() {
    if [[ -n "${controllers_pid:-}" ]]; then
        kill "$controllers_pid"
        wait "$controllers_pid" || true
    fi
    kube-controller-manager --kubeconfig .kube/config --leader-elect=false --secure-port 0 --feature-gates "$1" --kube-api-qps 200 \
        --controllers statefulset,disruption,endpointslice,serviceaccount,garbagecollector,pvc-protection >>controllers.log 2>&1 &
    controllers_pid=$!
}

# manual_block NAME: prints this block of the guide or the reference.
manual_block() {
    block <(cat "$root"/docs/{,reference/}kubernetes.md) "$1"
}

run_block() {
    local commands
    commands="$(manual_block "$1")"
    bash -euc "$commands" >>commands.log 2>&1 || fail "block $1 of docs/kubernetes.md"
}

# expects_pods RELEASE COUNT: the disruption budget selects this many pods.
expects_pods() {
    [[ "$(kubectl -n locks get pdb "$1" -o 'jsonpath={.status.expectedPods}')" == "$2" ]]
}
