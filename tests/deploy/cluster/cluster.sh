# shellcheck shell=bash disable=SC2154 # common.sh sets $work, and the calling script $root
# A complete small Kubernetes: API server, controllers, scheduler, CoreDNS, and machines in namespaces of their own. It has no route
# out. It lacks a storage driver, and does not enforce network policies.

# shellcheck source=tests/deploy/control-plane.sh
source "$root/tests/deploy/control-plane.sh"
# shellcheck source=tests/deploy/cluster/confine.sh
source "$root/tests/deploy/cluster/confine.sh"
# shellcheck source=tests/deploy/cluster/images.sh
source "$root/tests/deploy/cluster/images.sh"

# shellcheck disable=SC2034 # for `isolate`
more_namespaces=(--cgroup --uts --ipc)
declare -A machine_pids

# For `isolate`.
clean_up() {
    within 30 remove_cgroups "${work##*/}-"
}

# start_cluster IPv4|IPv6 MACHINES: the control plane has the address ${lan}1, and the machine mN has ${lan}1N.
start_cluster() {
    case "$1" in
    IPv4) lan=192.0.2. lan_bits=24 services=198.51.100.0/24 pod_range=10.244.N.0/24 all_pods=10.244.0.0/16 ;;
    IPv6) lan=2001:db8:: lan_bits=64 services=2001:db8:1::/112 pod_range=2001:db8:2:N::/64 all_pods=2001:db8:2::/48 ;;
    esac
    export TMPDIR="$work"
    mount --bind "$work" "$work"
    cd "$work" || exit
    confine
    # No server answers there. Like an operator's machine, this one knows no name of the cluster.
    cover /etc/resolv.conf "nameserver 127.0.0.1"
    cover /etc/hosts "127.0.0.1 localhost"
    mount -o remount,bind,ro /

    # A bridge would otherwise change its MAC address when a machine comes or goes.
    ip link add lan address 02:00:00:00:01:00 type bridge
    ip address add "${lan}1/$lan_bits" dev lan
    ip link set lan up
    create_images
    start_api_server "${lan}1" "$services"
    kube-controller-manager --kubeconfig .kube/config --leader-elect=false --secure-port 0 --flex-volume-plugin-dir flex &>controllers.log &
    kube-scheduler --kubeconfig .kube/config --leader-elect=false --secure-port 0 &>scheduler.log &
    start_dns
    create_volumes | kubectl create -f - >/dev/null
    local number
    for number in $(seq "$2"); do start_machine "m$number"; done
    for number in $(seq "$2"); do within 300 kubectl wait --for condition=Ready "node/m$number"; done
    within 120 kubectl get serviceaccount default
}

# It caches for 30 s. Names outside the cluster do not exist.
start_dns() {
    cat >Corefile <<END
cluster.local {
    bind ${lan}1
    kubernetes {
        kubeconfig $work/.kube/config test
        ttl 30
    }
    cache 30
}
. {
    bind ${lan}1
    template ANY ANY {
        rcode NXDOMAIN
    }
}
END
    coredns -conf Corefile &>dns.log &
}

# start_machine NAME
start_machine() {
    local name="$1" number="${1#m}"
    local pods="${pod_range/N/$number}"
    mkdir -p "$name"
    (
        enter_cgroups "${work##*/}-$name"
        exec unshare --net --mount --pid --cgroup --uts --ipc --mount-proc --kill-child "$root/tests/deploy/cluster/machine" \
            "$name" "${lan}1$number/$lan_bits" "${lan}1" "$pods" "$all_pods" "$services"
    ) &>>"$name/boot.log" &
    machine_pids[$name]=$!
    within 60 has_own_network "$!"
    ip link add "$name" master lan up type veth peer eth0 address "02:00:00:00:00:0$number" netns "${machine_pids[$name]}"
    ip route replace "$pods" via "${lan}1$number"
}

has_own_network() {
    [[ -e "/proc/$1/ns/net" && ! "/proc/$1/ns/net" -ef /proc/self/ns/net ]]
}

# power_off NAME: the link goes first, so that no connection is closed.
power_off() {
    ip link delete "$1"
    kill -KILL "${machine_pids[$1]}"
    wait "${machine_pids[$1]}" 2>/dev/null || true
}

# Prints the default storage class and its volumes. Like new network disks, they belong to root and follow their pods.
create_volumes() {
    local number
    cat <<YAML
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: block, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
YAML
    for number in $(seq 20); do
        mkdir -p "volumes/$number/lost+found"
        cat <<YAML
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: block-$number}
spec:
  storageClassName: block
  capacity: {storage: 10Gi}
  accessModes: [ReadWriteOncePod]
  local: {path: $work/volumes/$number}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}
YAML
    done
}
