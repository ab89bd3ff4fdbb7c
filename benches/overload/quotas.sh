# shellcheck shell=bash
# CPU quotas, under the version of cgroups that has the CPU controller.

cgroups=$(findmnt -nro TARGET -t cgroup -O cpu | head -n 1) || true
if [[ -z $cgroups ]]; then
    cgroups=$(findmnt -nro TARGET -t cgroup2 | head -n 1) || true
    [[ -z $cgroups ]] || echo +cpu >"$cgroups/cgroup.subtree_control" || cgroups=""
fi
[[ -w $cgroups ]] || {
    echo "CPU quotas need root, and the CPU controller of cgroups" >&2
    exit 1
}
readonly group_prefix=$cgroups/fencepost-overload-$$

# add_group NAME [MILLICORES]: without a number, it has no quota. Its weight lets it run before the other processes of the machine.
add_group() {
    local group=$group_prefix-$1 quota=${2:+$(($2 * 100))}
    mkdir -p "$group"
    if [[ -e $group/cpu.max ]]; then
        echo 2000 >"$group/cpu.weight"
        echo "${quota:-max} 100000" >"$group/cpu.max"
    else
        echo 20480 >"$group/cpu.shares"
        echo "${quota:--1}" >"$group/cpu.cfs_quota_us"
    fi
}

# in_group NAME COMMAND...: replaces this shell, so call it in a subshell.
in_group() {
    echo $BASHPID >"$group_prefix-$1/cgroup.procs"
    exec "${@:2}"
}

# Kills their processes, and removes the groups.
remove_groups() {
    local group
    for group in "$group_prefix"-*/; do
        while [[ -d $group ]] && ! rmdir "$group" 2>/dev/null; do
            xargs -r kill -9 <"$group/cgroup.procs" 2>/dev/null || true
            sleep 0.1
        done
    done
}
