# shellcheck shell=bash
# Tests the files of deploy/.

readonly helm=kubernetes-helm=4.2.0 old_helm=kubernetes-helm=3.19.0 kubernetes_version=1.34.3

# Checks the values of the Helm chart, and runs its rendered pods as processes.
# Needs: root, tools, micromamba
step_chart() {
    from_conda "$helm" helm
    FENCEPOST_BINARY="$(debug_binary)" tests/deploy/chart
}

# Tests each alert, and the dashboard's panels that count, with promtool.
# Needs: root
step_alerts() {
    install_prometheus
    promtool check config deploy/monitoring/prometheus.yaml
    promtool test rules tests/deploy/alerts{,-hourly}-test.yaml
    from_apt jq jq
    tests/deploy/dashboard
}

# Runs the alerts and the dashboard's queries in Prometheus, against real nodes.
# Needs: root, tools
step_monitoring() {
    install_prometheus
    command -v nft >/dev/null || apt_install nftables
    FENCEPOST_BINARY="$(debug_binary)" tests/deploy/monitoring
}

# promtool has its own package only from Debian 13 on.
install_prometheus() {
    { command -v prometheus && command -v promtool; } >/dev/null || apt_install '?exact-name(prometheus)|?exact-name(promtool)'
}

# Rotates the audit log of a running node.
# Needs: root, tools
step_logrotate() {
    from_apt logrotate logrotate
    FENCEPOST_BINARY="$(debug_binary)" tests/deploy/logrotate
}

# Installs the Debian package and the tarball under systemd. It makes a release build.
# Needs: root, tools
step_packages() {
    from_apt dpkg-shlibdeps dpkg-dev
    from_apt systemd-nspawn systemd-container
    prepare_debian
    FENCEPOST_BINARY="$(release_binary)" tests/deploy/packages
}

# Runs the commands of docs/running-a-cluster.md, with systemd and DNS names in network namespaces.
# Needs: root, tools, Go, Java, Node.js, Python
# Holders and waiters in all five languages outlive a new CA and all machines.
step_machines() {
    from_apt dpkg-shlibdeps dpkg-dev
    from_apt systemd-nspawn systemd-container
    from_apt dnsmasq dnsmasq-base
    from_apt openssl openssl
    prepare_debian
    each_client build
    FENCEPOST_BINARY="$(debug_binary)" tests/deploy/machines
}

# Runs the commands of docs/containers.md in a Docker engine under load. It makes a release build.
# Needs: root, tools, micromamba, Go, Node.js, Python
step_compose() {
    from_apt dockerd docker.io
    from_apt docker docker-cli
    from_conda docker-compose=5.5.1 docker-compose
    from_conda docker-buildx=0.34.1 docker-buildx
    prepare_debian
    FENCEPOST_BINARY="$(release_binary)" tests/deploy/compose
    install_dotenv_libraries
    FENCEPOST_BINARY="$(release_binary)" tests/deploy/variables "$tools/dotenv"
}

install_dotenv_libraries() {
    from_apt systemd-analyze systemd
    python3 -m pip install --quiet --upgrade --target "$tools/dotenv/python" python-dotenv==1.2.5
    npm install --silent --prefix "$tools/dotenv" dotenv@18.0.10
    GOBIN="$tools/dotenv" go install github.com/joho/godotenv/cmd/godotenv@v1.5.1
}

# Upgrades and rolls back with Helm 3 and 4, also from the last release, against the controllers of Kubernetes.
# Needs: root, tools, micromamba
# A script marks the pods as ready.
step_helm() {
    from_conda "kubernetes-server=$kubernetes_version" kube-apiserver kube-controller-manager
    from_conda "kubernetes-client=$kubernetes_version" kubectl
    local binary package
    binary="$(debug_binary)"
    # Helm 3 sends patches, and Helm 4 uses server-side apply.
    for package in "$old_helm" "$helm"; do
        from_conda "$package" helm
        FENCEPOST_BINARY="$binary" tests/deploy/helm-commands
    done
}

# Runs the commands of docs/kubernetes.md with real kubelets, while a holder keeps its lease.
# Needs: root, tools, micromamba, cgroup v1
# The cluster also has containerd, kube-proxy and a caching CoreDNS. Further clusters have only IPv6, or `stableAddresses`.
step_kubernetes() {
    local obstacle
    if ! obstacle="$(tests/deploy/kubernetes --can-run)"; then
        cannot_run "${obstacle:?the test cannot say whether it can run}"
        return
    fi
    from_conda "kubernetes-server=$kubernetes_version" kube-apiserver kube-controller-manager kube-scheduler
    from_conda "kubernetes-node=$kubernetes_version" kubelet kube-proxy
    from_conda "kubernetes-client=$kubernetes_version" kubectl
    from_conda "$helm" helm
    from_conda coredns=1.8.4 coredns
    unpack_container_tools
    PATH="$tools/containers/bin:$PATH" FENCEPOST_BINARY="$(debug_binary)" tests/deploy/kubernetes
}

# Installing these packages would start a service, and could replace the containerd of Docker.
unpack_container_tools() {
    [[ ! -d "$tools/containers" ]] || return 0
    local new package
    new="$(mktemp -d "$tools/containers.XXXXXX")"
    apt-get update -q
    (cd "$new" && apt-get download -q containerd runc containernetworking-plugins busybox-static catatonit)
    for package in "$new"/*.deb; do dpkg --extract "$package" "$new/files"; done
    mkdir "$new/bin"
    find "$new/files" -type f -regex '.*/s?bin/[^/]*' -exec mv -t "$new/bin" {} +
    mv "$new/files/usr/lib/cni" "$new/bin/cni"
    rm -r "$new/files" "$new"/*.deb
    mv "$new" "$tools/containers"
}

# A minimal system of the release that this machine runs, so that programs from here run there.
prepare_debian() {
    local release
    release="$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)"
    export FENCEPOST_CI_DEBIAN="$tools/system-$release"
    [[ ! -d "$FENCEPOST_CI_DEBIAN" ]] || return 0
    from_apt debootstrap debootstrap
    local new
    new="$(mktemp -d "$FENCEPOST_CI_DEBIAN.XXXXXX")"
    chmod 755 "$new"
    # With its own mounts, an interrupted run leaves none behind.
    PATH="$PATH:/usr/sbin" unshare --mount debootstrap --variant=minbase --include=binutils,dbus,systemd "$release" "$new" | tail -n 1
    rm "$new"/var/cache/apt/archives/*.deb
    mv "$new" "$FENCEPOST_CI_DEBIAN"
}
