# shellcheck shell=bash
# Keeps kubelets and containers from changing the machine that runs the test. The root file system, /sys and all sysctls but those
# of the own network are read-only. Each machine of the cluster sees only a new cgroup below that of the caller.

readonly controllers=(cpu cpuacct cpuset memory devices freezer blkio pids systemd)

# own_cgroup CONTROLLER
own_cgroup() {
    echo "/sys/fs/cgroup/$1$(sed -nE "s/^[0-9]+:(name=)?$1://p" /proc/self/cgroup)"
}

# Fails, and prints why, unless each controller has a writable cgroup v1 hierarchy of its own.
can_confine() {
    local controller
    for controller in "${controllers[@]}"; do
        if ! grep -qE "^[0-9]+:(name=)?$controller:" /proc/self/cgroup || [[ ! -w "$(own_cgroup "$controller")/tasks" ]]; then
            echo "it needs root and cgroup v1, with a separate hierarchy for the controller $controller"
            return 1
        fi
    done
}

# Runs after each `unshare`.
confine() {
    local controller
    mount --bind /proc/sys /proc/sys
    mount --bind /proc/sys/net /proc/sys/net
    mount -o remount,bind,ro /proc/sys
    umount --recursive /sys
    mount -t sysfs -o ro sysfs /sys
    mount -t tmpfs cgroups /sys/fs/cgroup
    for controller in "${controllers[@]}"; do
        mkdir "/sys/fs/cgroup/$controller"
        mount -t cgroup -o "${controller/systemd/none,name=systemd}" cgroup "/sys/fs/cgroup/$controller"
    done
    echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad
    echo 1 >/proc/sys/net/ipv4/ip_forward
    echo 1 >/proc/sys/net/ipv6/conf/all/forwarding
}

# cover PATH TEXT: hides a file behind one with this text.
cover() {
    local file
    file="$(mktemp)"
    echo "$2" >"$file"
    chmod 644 "$file"
    mount --bind "$file" "$1"
}

# enter_cgroups NAME: moves this process into new cgroups.
enter_cgroups() {
    local controller group
    for controller in "${controllers[@]}"; do
        group="/sys/fs/cgroup/$controller/$1"
        mkdir -p "$group"
        [[ "$controller" != cpuset ]] || cp "$group"/../cpuset.{cpus,mems} "$group"
        echo 0 >"$group/cgroup.procs"
    done
}

# remove_cgroups PREFIX: fails while processes are left in them.
remove_cgroups() {
    local controller
    for controller in "${controllers[@]}"; do
        find "$(own_cgroup "$controller")" -mindepth 1 -maxdepth 1 -name "$1*" -print0 |
            xargs -0 -I {} find {} -depth -type d -delete || return
    done
}
