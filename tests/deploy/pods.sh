# shellcheck shell=bash disable=SC2154 # common.sh sets $work, and the calling script $root
# Runs the pods of a rendered StatefulSet without Kubernetes. Each has the files of the image as its read-only root, and
# the command, variables, user and volumes of the manifest. Each start has a new address, which a shared /etc/hosts
# publishes under the name that the Service would give it.

declare -A pod_pids pod_addresses
last_address=1

to_json() {
    /usr/bin/python3 -c 'import json, sys, yaml; json.dump([d for d in yaml.safe_load_all(sys.stdin) if d], sys.stdout)'
}

# object KIND FILTER [JQ OPTION...]: applies the filter to this object of manifests.json.
object() {
    jq -r "${@:3}" ".[] | select(.kind == \"$1\") | $2" manifests.json
}

pod_spec() {
    object StatefulSet ".spec.template.spec | $1" "${@:2}"
}

pod_names() {
    # shellcheck disable=SC2016 # for jq
    object StatefulSet '.metadata.name as $name | .spec | .ordinals.start + range(.replicas) | "\($name)-\(.)"'
}

prepare_pods() {
    "$root/deploy/image-root" "$work/bin/fencepost" "$work/image"
    touch "$work/hosts" "$work/image/etc/hosts"
    mount --bind "$work/hosts" /etc/hosts
    ip link add pods type bridge
    ip address add 192.0.2.1/24 dev pods
    ip link set pods up
}

publish_names() {
    local domain pod
    equal "$(object StatefulSet .spec.serviceName)" "$(object Service .metadata.name)"
    equal "$(object Service '.spec | [.clusterIP, .publishNotReadyAddresses] | join(" ")')" "None true"
    domain="$(object Service '.metadata | "\(.name).\(.namespace).svc"')"
    {
        echo 127.0.0.1 localhost
        for pod in "${!pod_addresses[@]}"; do
            echo "${pod_addresses[$pod]} $pod.$domain $domain"
        done
    } >"$work/hosts"
}

# pod_variables POD: prints NAME=VALUE, with $(NAME) and $$ expanded as Kubernetes does.
pod_variables() {
    # shellcheck disable=SC2016 # for jq
    pod_spec 'reduce .containers[0].env[] as $variable ({};
            . as $known | .[$variable.name] = if $variable.valueFrom.fieldRef.fieldPath == "metadata.name" then $pod
                else $variable.value | gsub("\\$\\$|\\$\\((?<name>\\w+)\\)"; if .name then $known[.name] else "$" end) end)
        | to_entries[] | "\(.key)=\(.value)"' --arg pod "$1"
}

# in_pod POD COMMAND...: replaces this process by a command of the pod's container.
in_pod() {
    local variables
    mapfile -t variables < <(pod_variables "$1")
    exec env -i PATH=/usr/local/bin "${variables[@]}" "$(command -v nsenter)" "--net=/run/netns/$1" "$(command -v chroot)" \
        "--userspec=$(pod_spec '.securityContext | "\(.runAsUser):\(.runAsGroup)"')" "roots/$1" "${@:2}"
}

# Secrets are in secret/NAME, ConfigMaps in configMap/NAME, and claims in claim/NAME-POD.
mount_volumes() {
    local pod="$1" group source path
    group="$(pod_spec .securityContext.fsGroup)"
    mkdir -p "roots/$pod"
    mount -t tmpfs root "roots/$pod"
    mount --make-private "roots/$pod"
    cp -a "$work/image/." "roots/$pod"
    mount --bind "$work/hosts" "roots/$pod/etc/hosts"
    mkdir -p "roots/$pod/proc"
    mount -t proc proc "roots/$pod/proc"
    # shellcheck disable=SC2016 # for jq
    pod_spec '.volumes as $volumes | .containers[0].volumeMounts[] | .name as $name | ($volumes | map(select(.name == $name))[0]) as $volume
        | if $volume.secret then "secret/\($volume.secret.secretName)"
          elif $volume.configMap then "configMap/\($volume.configMap.name)"
          else "claim/\($name)-\($pod)" end + " " + .mountPath' --arg pod "$pod" |
        while read -r source path; do
            [[ "$source" != claim/* ]] || install -d -m 2770 -g "$group" "$source"
            if [[ "$source" == secret/* ]]; then
                chgrp "$group" "$source"/*
                chmod "$(printf %o "$(pod_spec '.volumes[].secret.defaultMode // empty')")" "$source"/*
            fi
            mkdir -p "roots/$pod$path"
            mount --bind "$source" "roots/$pod$path"
        done
    mount -o remount,ro "roots/$pod"
}

start_pod() {
    local pod="$1" command
    pod_addresses[$pod]="192.0.2.$((++last_address))"
    ip netns add "$pod"
    ip link add "pod$last_address" type veth peer name eth0 netns "$pod"
    ip link set "pod$last_address" master pods up
    ip -n "$pod" -batch - <<<"link set lo up
        address add ${pod_addresses[$pod]}/24 dev eth0
        link set eth0 up"
    publish_names
    mount_volumes "$pod"
    mapfile -t command < <(pod_spec '.containers[0] | .command + .args | .[]')
    in_pod "$pod" "${command[@]}" >>"$pod.log" 2>&1 &
    pod_pids[$pod]=$!
}

stop_pod() {
    local pod="$1"
    kill "${pod_pids[$pod]}"
    wait "${pod_pids[$pod]}" || fail "$pod exited with code $?"
    umount --recursive "roots/$pod"
    ip netns delete "$pod"
    unset "pod_addresses[$pod]"
}

# The readiness probe of the manifest. As the kubelet, it does not verify the certificate.
is_ready() {
    # shellcheck disable=SC2016 # for jq
    curl --silent --show-error --fail-with-body --insecure --max-time 2 "$(pod_spec '.containers[0] | .readinessProbe.httpGet as $get
        | (.ports[] | select(.name == $get.port).containerPort) as $port
        | "\($get.scheme)://\($address):\($port)\($get.path)"' --arg address "${pod_addresses[$1]}")"
}

start_pods() {
    local pod
    for pod in $(pod_names); do start_pod "$pod"; done
}

wait_for_pods() {
    local pod
    for pod in $(pod_names); do within 60 is_ready "$pod"; done
}

stop_pods() {
    local pod
    for pod in $(pod_names); do stop_pod "$pod"; done
}
