# shellcheck shell=bash
# The steps that a whole run leaves out while their inputs are unchanged. The long run has all of them.
#
# .ci/passed has a hash of the inputs with which each of these steps last passed. So the decision needs no base commit, and a
# change cannot slip through between two runs: the step runs every time until `.ci/run --record` has stored its new hash.

readonly conditional_steps=(go java python typescript {go,java,python,typescript}_orms conformance guards probe login web_page_lints payment alerts chart logrotate publish openapi generated_code benchmark_lints released_programs)
# Those of them that start a node.
readonly server_steps=(conformance chart logrotate openapi released_programs)
readonly passed=.ci/passed
readonly passed_here=target/ci-passed

# inputs STEP: prints a text that changes whenever the step must run again. Paths are git's, in which `*` also matches `/`.
inputs() {
    local library=(".ci/clients/$1" .ci/databases "clients/$1" "benches/clients/$1" proto/fencepost docs/reference/sql.md)
    local python_tools=(.ci/clients/python clients/python/{constraints.txt,pyproject.toml})
    local native_module=(src/{client,core,dial,issuer,proto,tls} Cargo.toml clients/python/{Cargo.lock,Cargo.toml,binding})
    local deploy_test=(.ci/steps/deployment.sh tests/deploy/common.sh)
    local guard_test=(.ci/steps/{fencing,rust}.sh Cargo.{lock,toml} src/{core,guards,conformance,cli/commands/guard} tests/{support,system/{Cargo.toml,run}})
    guard_test+=(examples/recipes docs/reference/sql.md)
    # These tests run `fencepost guard`, but no node.
    guard_test+=(src/cli/{main.rs,commands/mod.rs,os,output,session,text})
    # These tests use the scripts of `fencepost guard sql`. A node only grants their locks, which `conformance` tests.
    local orm_test=(".ci/clients/${1%_orms}" .ci/{databases,steps/fencing.sh} "clients/${1%_orms}" docs/reference/{orms,sql}.md)
    orm_test+=(src/guards/enforcement src/cli/commands/guard/sql.rs)
    # The versions of the toolchains, and the installed packages.
    files .github/actions/prepare .ci/steps/setup.sh || return
    # Any crate can change what a node does, so these steps depend on all that the program is built from.
    if [[ " ${server_steps[*]} " == *" $1 "* ]]; then
        files src Cargo.lock '*Cargo.toml' .cargo tests/system/run || return
    fi
    case "$1" in
    go) files "${library[@]}" 'benches/*.go' ;;
    java) files "${library[@]}" benches/zones/java ;;
    python) files "${library[@]}" "${native_module[@]}" benches/{imports,zones} tools/{set-home,releasing/home} 'tests/deploy/*.py' tests/integrations/json-api ;;
    typescript) files "${library[@]}" ;;
    go_orms | java_orms | python_orms | typescript_orms) files "${orm_test[@]}" ;;
    conformance) files .ci/{clients,steps/{libraries,rust}.sh} clients ':!*.md' proto tests/{cases,cluster/fixture.rs,support,system/cluster} ;;
    guards) files "${guard_test[@]}" tests/{guards,compatibility/releases} docs/guards ;;
    probe) files "${guard_test[@]}" tests/system/probe ;;
    login) files "${guard_test[@]}" "${python_tools[@]}" tests/integrations/login docs/{guards,reference}/login.md 'tests/compatibility/releases/*/login.sql' ;;
    web_page_lints) files .ci/ui src/cli/commands/ui/page tests/integrations/browser clients/typescript/{package-lock.json,eslint.config.mjs} ;;
    payment) files .ci/steps/fencing.sh "${python_tools[@]}" "${native_module[@]}" clients/python/src examples/recipes tests/integrations/recipes clients/go ;;
    alerts) files .ci/steps/deployment.sh deploy/monitoring tests/deploy/{alerts{,-hourly}-test.yaml,dashboard} ;;
    chart) files "${deploy_test[@]}" deploy tests/deploy/{chart,pods.sh} tools/render-chart docs/kubernetes.md ;;
    logrotate) files "${deploy_test[@]}" deploy/{logrotate,three-nodes.toml} tests/deploy/logrotate ;;
    publish) files .ci/publish "${python_tools[@]}" tools/{publish,releasing/central} 'tools/rehearsal/*.py' tests/deploy/{common.sh,publish} ;;
    openapi) files .ci/steps/http.sh proto tests/integrations/json-api tests/deploy/common.sh ;;
    generated_code) files proto/fencepost src/{proto,server}/generated tools/{generator,second-workspace} ;;
    benchmark_lints) files .ci/steps/benchmarks.sh clippy.toml benches src/{client,core,issuer,proto} clients/go tools/{generator,second-workspace} '*/rust_driver*.rs' ;;
    released_programs)
        files .ci/{clients,databases,released-programs{,.rs},steps/{compatibility,rust}.sh} clients ':!*.md' proto \
            'tests/compatibility/breaks*' tests/{compatibility/last_release/programs.tar.gz,support,system/cluster/languages}
        ;;
    *) return 1 ;;
    esac
}

# existing_files PATH...: lists the files, and fails if a path matches none. Otherwise a moved input would silence its step.
existing_files() {
    local path
    for path; do
        [[ "$path" == :!* || -n "$(matching_files "$path" | tr -d '\0')" ]] || {
            echo ".ci/inputs.sh: no file matches '$path'. If it has moved, correct its path there." >&2
            return 1
        }
    done
    matching_files "$@"
}

# matching_files PATH...: also lists files that are not committed yet.
matching_files() {
    local file
    git ls-files -z --cached --others --exclude-standard -- "$@" | LC_ALL=C sort -zu | while IFS= read -rd '' file; do
        [[ ! -e "$file" ]] || printf '%s\0' "$file"
    done
}

# files PATH...: prints their contents as hashes, the executable ones, and the targets of links.
files() {
    # shellcheck disable=SC2016 # The inner shell expands it.
    existing_files "$@" | xargs -0r sh -c 'find "$@" -type l -printf "%p -> %l\n" -o -perm -u+x -print &&
        find "$@" -xtype f -exec sha256sum {} +' -
}

is_conditional() {
    [[ " ${conditional_steps[*]} " == *" $1 "* ]]
}

# Prints the line that .ci/passed has if the step has passed with the present inputs.
passed_line() {
    local hash
    hash="$(inputs "$1" | sha256sum)" || return
    echo "$1 ${hash:0:16}"
}

# Copies the passes of this checkout into .ci/passed, unless their inputs have changed since.
record_passes() {
    local step line lines=""
    for step in "${conditional_steps[@]}"; do
        line="$(passed_line "$step")"
        if ! grep -qsxF "$line" "$passed" "$passed_here"; then
            echo "has not passed with the present files: $step" >&2
            line="$(grep -s "^$step " "$passed")" || continue
        fi
        lines+="$line"$'\n'
    done
    printf %s "$lines" >"$passed"
}
