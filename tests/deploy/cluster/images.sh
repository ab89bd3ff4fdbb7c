# shellcheck shell=bash disable=SC2154 # common.sh sets $work, and the calling script $root
# The archives in images/, which each machine imports when it starts. Nothing is pulled.

# pack_image DIRECTORY CONFIG NAME...
pack_image() {
    local archive
    archive="$(mktemp -d)"
    tar -cf "$archive/layer.tar" -C "$1" .
    jq -n --argjson config "$2" --arg layer "sha256:$(sha256sum <"$archive/layer.tar" | cut -d ' ' -f 1)" --arg architecture "$(dpkg --print-architecture)" \
        '{$architecture, os: "linux", $config, rootfs: {type: "layers", diff_ids: [$layer]}}' >"$archive/config.json"
    jq -n '[{Config: "config.json", Layers: ["layer.tar"], RepoTags: $ARGS.positional}]' --args "${@:3}" >"$archive/manifest.json"
    tar -cf "images/${1##*/}.tar" -C "$archive" layer.tar config.json manifest.json
    rm -r "$archive"
}

# The images have the names that the manual uses. That of the CronJob also has a shell, and serves for all callers.
create_images() {
    local names
    mkdir images
    install -D "$(command -v catatonit)" roots/pause/catatonit
    pack_image roots/pause '{"Entrypoint": ["/catatonit", "-P"], "User": "65535"}' localhost/pause:1

    "$root/deploy/image-root" "$work/bin/fencepost" roots/node
    cp -a roots/node roots/caller
    install -d -o 10001 -g 10001 roots/node/data
    mapfile -t names < <(grep -ohP -- '--set image=\K\S+' "$root"/docs/{,reference/}kubernetes.md | sort -u)
    pack_image roots/node '{"Env": ["PATH=/usr/local/bin"], "User": "10001:10001", "WorkingDir": "/data"}' "${names[@]}"

    install -D "$(command -v busybox)" roots/caller/bin/busybox
    roots/caller/bin/busybox --install roots/caller/bin
    # shellcheck disable=SC2016 # for the job
    printf '#!/bin/sh\necho "report with token $FENCEPOST_TOKEN"\n' | install /dev/stdin roots/caller/run-report
    pack_image roots/caller '{"Env": ["PATH=/usr/local/bin:/bin"]}' "$(sed -n 's/^ *image: //p' "$root/deploy/cronjob.yaml")"
    rm -r roots
}
