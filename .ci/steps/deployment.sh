# shellcheck shell=bash
# The files of deploy/, and upgrades.

readonly helm=kubernetes-helm=4.2.0 old_helm=kubernetes-helm=3.19.0 kubernetes_version=1.34.3
# The releases that can be upgraded node by node.
readonly old_commits=(
    eb3ddfbfe52905de8edfb6a97c258178d50efe58
    1d1e29cdc0cc2a40e43d2ac462f390a5272f564d
    17cd6728cb6501011a7c153bba166b3174cb8ead
    20b765dd22bc84224e11e5e1b40ffb2cfccf5d6e
    ab78fd52a86da358993a9e6022b5db5d1a24f163
    991f5446d0f131876b2b2617533fdb3c914d610a
    f91b099b9a682f450d5942f4c606a80a1260aa2d
    767bec6d258e658d818a976cfe2b513c7c0f3d93
    a22a88eb9d8896ff169ecf1dfe588504a8413388
)
# The builds of these releases share most dependencies, if none of them is optimized.
readonly old_target="$tools/old-target"
readonly rolling_upgrade_test=${upgrade_tests}a_rolling_upgrade

step_chart() {
    from_conda "$helm" helm
    FENCEPOST_BINARY="$(debug_binary)" tests/deploy/chart
}

step_alerts() {
    install_prometheus
    promtool check config deploy/monitoring/prometheus.yaml
    promtool test rules tests/deploy/alerts-test.yaml
    from_apt jq jq
    tests/deploy/dashboard
}

step_monitoring() {
    install_prometheus
    command -v nft >/dev/null || apt_install nftables
    FENCEPOST_BINARY="$(debug_binary)" tests/deploy/monitoring
}

# promtool has its own package only from Debian 13 on.
install_prometheus() {
    { command -v prometheus && command -v promtool; } >/dev/null || apt_install '?exact-name(prometheus)|?exact-name(promtool)'
}

step_logrotate() {
    from_apt logrotate logrotate
    FENCEPOST_BINARY="$(debug_binary)" tests/deploy/logrotate
}

step_packages() {
    from_apt dpkg-shlibdeps dpkg-dev
    from_apt systemd-nspawn systemd-container
    prepare_debian
    FENCEPOST_BINARY="$(release_binary)" tests/deploy/packages
}

step_machines() {
    from_apt dpkg-shlibdeps dpkg-dev
    from_apt systemd-nspawn systemd-container
    from_apt dnsmasq dnsmasq-base
    from_apt openssl openssl
    prepare_debian
    each_client build
    FENCEPOST_BINARY="$(debug_binary)" tests/deploy/machines
}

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
    python3 -m pip install --quiet --upgrade --target "$tools/dotenv/python" python-dotenv==1.1.1
    npm install --silent --prefix "$tools/dotenv" dotenv@17.2.3
    GOBIN="$tools/dotenv" go install github.com/joho/godotenv/cmd/godotenv@v1.5.1
}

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

# A rolling upgrade from each of old_commits, and back. FENCEPOST_OLD_BINARY names another build instead.
step_upgrade() {
    if [[ -n "${FENCEPOST_OLD_BINARY:-}" ]]; then
        upgrade_from "$FENCEPOST_OLD_BINARY" "$rolling_upgrade_test"
        return
    fi
    local commit old tests="$upgrade_tests"
    for commit in "${old_commits[@]}"; do
        echo "   from ${commit:0:7}"
        old="$tools/fencepost-$commit"
        [[ -x "$old" ]] || build_old_commit "$commit" "$old"
        upgrade_from "$old" "$tests"
        # The other tests are about calls that only the oldest release lacks.
        tests="$rolling_upgrade_test"
    done
    rm -rf "$old_target"
}

# upgrade_from BINARY TESTS: one test is only for releases that cannot resume a ticket.
upgrade_from() {
    local skipped=()
    if "$1" resume --help &>/dev/null; then skipped=(--skip lets_an_earlier_ticket_resume); fi
    FENCEPOST_OLD_BINARY="$1" long_test system-cluster "$2" "${skipped[@]}"
}

build_old_commit() {
    local old_commit="$1" binary="$2" tree="$tools/old-tree"
    git cat-file -e "$old_commit^{commit}" || {
        echo "commit $old_commit is missing; run 'git fetch --unshallow', or set FENCEPOST_OLD_BINARY" >&2
        return 1
    }
    rm -rf "$tree"
    mkdir -p "$tree"
    # With the time of the commit, Cargo would take the files for those of the release that it has built before.
    git archive "$old_commit" | tar -x --touch -C "$tree"
    (cd "$tree" && cargo build --locked --bin fencepost --target-dir "$old_target" --config profile.dev.opt-level=0)
    cp "$old_target/debug/fencepost" "$binary.new"
    mv "$binary.new" "$binary"
    rm -rf "$tree"
}
