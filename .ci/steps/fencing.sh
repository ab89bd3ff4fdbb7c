# shellcheck shell=bash
# Tests the guards with real databases, drivers and frameworks.

readonly oldest_postgres=13.23 newest_postgres=18.6

# Runs tests/guards with PostgreSQL, MariaDB, Redis and other lock services.
# Needs: root, tools
step_guards() {
    suite_tests system-guards
}

# Tests `fencepost guard probe` against correct and faulty services.
# Needs: tools, Python
step_probe() {
    suite_tests system-probe
}

# Tests the recipes for payments, leaders and partitions with clusters in memory, and lints the other recipes in Python.
# Needs: Go, Python
step_payment() {
    local python="$PWD/target/payment-recipe"
    install_python_client "$python" -c "$PWD/tests/integrations/recipes/gevent.txt" mypy ruff celery-types types-gevent
    lint_python_recipes "$python" examples/recipes tests/integrations/recipes/*.py
    "$python/bin/mypy" --strict --cache-dir "$tools/payment-mypy" examples/recipes/{leader,partitions,payment}.py tests/integrations/recipes/*.py
    PYTHONPATH=examples/recipes "$python/bin/python" -B -m pytest --quiet -p no:cacheprovider \
        tests/integrations/recipes/test_{leader_in_memory,partitions_in_memory,payment}.py
    go_examples vet ./leader ./partitions
    go_examples test -vet=off ./leader ./partitions
}

# install_python_client DIRECTORY PACKAGE...: creates an environment in which the client of this checkout can be tested.
install_python_client() {
    local wheel
    wheel="$(.ci/clients/python wheel)"
    .ci/clients/python environment "$1" -c "$PWD/clients/python/constraints.txt" "$wheel" 'psycopg[binary]' pytest "${@:2}"
}

# With the settings of .ci/clients/go, so that both share Go's cache.
go_examples() {
    CGO_ENABLED=0 GOWORK=off go -C clients/go/examples "$@"
}

# Tests the recipes for other stacks, Redis, outages, partitions, BullMQ and gevent.
# Needs: root, micromamba, Go, Node.js, Python
step_recipes() {
    php -r 'exit((int) !extension_loaded("pdo_pgsql"));' &>/dev/null || apt_install php-cli php-pgsql
    ruby -r active_record -r pg -e '' 2>/dev/null || apt_install ruby ruby-activerecord ruby-pg
    step_tools
    from_apt pgbouncer pgbouncer
    from_conda mongodb=8.0.23 mongod
    from_conda valkey-server=9.1.0 valkey-server
    local python="$PWD/target/redis-recipe"
    install_python_recipe "$python" redis_fenced.py tests/guards/redis-py.txt
    local packages="$tools/recipes"
    if ! cmp -s tests/integrations/recipes/package-lock.json "$packages/node_modules/.installed-lock"; then
        install -D -m 644 -t "$packages" tests/integrations/recipes/package{,-lock}.json
        (cd "$packages" && npm ci --ignore-scripts --no-audit --no-fund && cp package-lock.json node_modules/.installed-lock)
    fi
    local leaders="$PWD/target/leader-recipe"
    install_python_client "$leaders" -r "$PWD/tests/integrations/recipes/gevent.txt"
    go_examples build -ldflags=-w -o "$leaders/bin/go-leader" ./leader
    FENCEPOST_BINARY="$(debug_binary)" tests/integrations/recipes/run "$packages" "$python" "$leaders"
    FENCEPOST_BINARY="$(release_binary)" tests/integrations/recipes/partitions # debug builds cannot serve 100 workers
}

# install_python_recipe DIRECTORY RECIPE REQUIREMENTS: creates an environment, and copies the recipe into it.
# Lints the tests beside the requirements.
install_python_recipe() {
    .ci/clients/python environment "$1" -r "$PWD/$3" "$(grep '^ruff==' clients/python/constraints.txt)"
    cp "examples/recipes/$2" "$1"
    lint_python_recipes "$1" "$(dirname "$3")"/*.py
}

# lint_python_recipes ENVIRONMENT FILE...
lint_python_recipes() {
    local arguments=(--no-cache --config clients/python/pyproject.toml --line-length 130 "${@:2}")
    "$1/bin/ruff" check "${arguments[@]}"
    "$1/bin/ruff" format --check "${arguments[@]}"
}

# Tests the guards of the clients with real drivers, web frameworks and proxies.
# Needs: root, tools, Go, Java, Node.js, Python
step_drivers_and_frameworks() {
    .ci/hosts-sql
    .ci/hosts-http
}

# Tests Go's guards for GORM, pgx and database/sql.
# Needs: root, tools, Go
step_go_orms() { client_with_databases go stacks; }

# Tests Java's guards for JPA, Spring, MyBatis and JDBC.
# Needs: root, tools, Java
step_java_orms() { client_with_databases java stacks; }

# Tests Python's guards for Django, SQLAlchemy and the drivers.
# Needs: root, tools, Python
step_python_orms() { client_with_databases python stacks; }

# Tests TypeScript's guards for Prisma, Drizzle, Knex and the drivers.
# Needs: root, tools, C++, Node.js
step_typescript_orms() { client_with_databases typescript stacks; }

# Tests fenced transactions in all ORMs and drivers: the tests of each language, then a common scenario.
# Needs: root, tools, C++, Go, Java, Node.js, Python
# It compiles modules for Node.js, so it also needs the headers of Node.js.
step_stacks() {
    each_client_with_databases stacks
    suite_tests system-cluster "$stack_tests" --include-ignored --skip "$topology_tests"
}

# Tests the fenced transactions of all languages on replicated databases.
# Needs: root, micromamba, Go, Java, Node.js, Python
# Debian's MariaDB includes Galera.
step_topologies() {
    local group="${topology_tests}clusters::group_replication" options=(--test-threads 1 --show-output)
    step_tools
    each_client build
    suite_tests system-cluster "$topology_tests" --include-ignored --skip "$group" "${options[@]}"
    with_mysql 8.4.2 system-cluster "$group" "${options[@]}"
}

# Tests the adapters with the newest release of each ORM and driver.
# Needs: root, tools, C++, Go, Java, Node.js, Python
# The adapters use private members of their libraries, so a new release can break them.
step_newest_orms() {
    each_client_with_databases newest
}

each_client_with_databases() {
    local language
    for language in "${languages[@]}"; do client_with_databases "$language" "$1"; done
}

# client_with_databases LANGUAGE COMMAND
client_with_databases() {
    local binary
    binary="$(debug_binary)"
    FENCEPOST_BINARY="$binary" .ci/databases ".ci/clients/$1" "$2"
}

# Tests the scripts of `guard sql` on the oldest and the newest PostgreSQL.
# Needs: root, tools, micromamba
# Other tests need MERGE and ICU, which the oldest lacks.
step_postgres_versions() {
    with_postgres "$oldest_postgres" enforcement::required:: frozen:: --skip mysql --skip sqlite
    with_postgres "$newest_postgres" enforcement:: frozen:: --skip mysql --skip mariadb --skip sqlite
}

with_postgres() {
    with_server FENCEPOST_POSTGRES_PROGRAMS "postgresql=$1" system-guards "${@:2}"
}

# Tests the fenced login on the oldest and the newest PostgreSQL.
# Needs: tools, micromamba, Python
step_login() {
    login_tests "$oldest_postgres $newest_postgres" --ignore test_jobs.py --ignore test_first_migration.py
}

# Runs first migrations with a fenced login, and counts the updates that killed and frozen jobs lose with and without it.
# Needs: tools, micromamba, Java, Node.js, Python
# Django refuses the oldest PostgreSQL. Prisma's installation downloads its engine for migrations, which is not on npm.
step_login_jobs() {
    login_tests "$newest_postgres" test_first_migration.py test_jobs.py -rP --show-capture stdout
}

# login_tests 'VERSION...' ARGUMENT...
login_tests() (
    directory="$(mktemp -d)"
    trap 'rm -rf "$directory"' EXIT
    chmod 755 "$directory"
    programs=""
    for version in $1; do
        micromamba create -q -y -p "$directory/$version" --override-channels -c conda-forge "postgresql=$version"
        programs+=":$directory/$version/bin"
    done
    FENCEPOST_POSTGRES_PROGRAMS="${programs#:}" FENCEPOST_BINARY="$(debug_binary)" tests/integrations/login/run "${@:2}"
)

# Tests the Rust guards, the required fence and each ORM with MySQL itself in place of MariaDB.
# Needs: root, tools, micromamba, Go, Java, Node.js, Python
step_mysql() {
    with_mysql 8.0.33 system-guards mariadb mysql
    with_mysql 8.4.2 system-guards mariadb mysql
    each_client build
    with_mysql 8.4.2 system-cluster ::mariadb
}

with_mysql() {
    with_server FENCEPOST_MYSQL_PROGRAMS "mysql-server=$1 mysql-client=$1" "${@:2}"
}

# with_server VARIABLE 'PACKAGE...' SUITE FILTER...: the server does not run as root, so it may be unable to read $tools.
with_server() (
    directory="$(mktemp -d)"
    trap 'rm -rf "$directory"' EXIT
    chmod 755 "$directory"
    read -ra server <<<"$2"
    micromamba create -q -y -p "$directory/server" --override-channels -c conda-forge "${server[@]}"
    export "$1=$directory/server/bin"
    PATH="$directory/server/bin:$PATH" suite_tests "$3" --include-ignored "${@:4}"
)

# Tests a required fence with real migration tools, and its recipes.
# Needs: root, tools, Go, Python
step_migrations() {
    local goose=v3.30.2 only_postgres=no_clickhouse,no_libsql,no_mssql,no_mysql,no_sqlite3,no_vertica,no_ydb
    compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null || apt_install postgresql
    ruby -r rails -r active_record -r pg -e '' 2>/dev/null || apt_install ruby ruby-activerecord ruby-pg ruby-railties
    [[ "$(goose --version 2>/dev/null)" == *"$goose" ]] ||
        GOBIN="$tools/bin" go install -tags "$only_postgres" "github.com/pressly/goose/v3/cmd/goose@$goose"
    FENCEPOST_BINARY="$(debug_binary)" tests/integrations/migrations/run
}

# Tests the guard for objects on MinIO.
# Needs: micromamba, Python
# It is a separate package, so that no other build compiles an S3 client.
step_s3() {
    from_conda minio-server=2025.01.20.14.49.07 minio
    local python="$PWD/target/s3-recipe"
    install_python_recipe "$python" s3_fenced.py tests/integrations/s3/requirements.txt
    local package=(--locked --manifest-path tests/integrations/s3/Cargo.toml --target-dir target/s3)
    cargo clippy "${package[@]}" --all-targets -- -D warnings
    FENCEPOST_TEST_BOTO3="$python" NO_PROXY=127.0.0.1 cargo test "${package[@]}" -- --test-threads 1
}

# Pauses holders, and counts the lost updates with and without a guard.
# Needs: root, tools
step_paused_holders() {
    long_test system-experiment "$experiment_tests"
}
