# shellcheck shell=bash
# Building and publishing a release. FENCEPOST_RELEASE names a directory from deploy/release, which saves its build.

step_release_refusals() {
    # Cargo packs the README.md beside a manifest, and deploy/release refuses a crate without one.
    cargo metadata --locked --no-deps --format-version 1 |
        jq '.packages[] | select(.publish != [] and .readme != "README.md") | error("\(.name) has no README.md")'
    tests/deploy/release
}

step_publish() {
    from_apt gpg gnupg
    .ci/publish
}

step_home() {
    from_conda "$helm" helm
    .ci/home
}

step_release() {
    from_apt dnsmasq dnsmasq-base
    from_apt qemu-aarch64 qemu-user
    from_apt skopeo skopeo
    build_release
    tools/rehearsal/run "$FENCEPOST_RELEASE"
}

step_reproducible() {
    build_release
    tools/rehearsal/reproducible "$FENCEPOST_RELEASE"
}

# The steps share one release of the present commit.
build_release() {
    [[ -z "${FENCEPOST_RELEASE:-}" ]] || return 0
    from_apt dpkg-shlibdeps dpkg-dev
    FENCEPOST_RELEASE=target/dist
    is_whole_release_of_these_files "$FENCEPOST_RELEASE" || deploy/release
}

is_whole_release_of_these_files() {
    [[ -e "$1/SHA256SUMS" && -z "$(git status --porcelain)" ]] &&
        grep -qx "commit=$(git rev-parse HEAD)" "$1/RELEASE" && grep -qx missing= "$1/RELEASE"
}
