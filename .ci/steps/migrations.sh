# shellcheck shell=bash
# A required fence with real migration tools, and the recipes of docs/guards/required-fence-recipes.md. The step is long.

step_migrations() {
    local goose=v3.26.0 only_postgres=no_clickhouse,no_libsql,no_mssql,no_mysql,no_sqlite3,no_vertica,no_ydb
    compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null || apt_install postgresql
    ruby -r rails -r active_record -r pg -e '' 2>/dev/null || apt_install ruby ruby-activerecord ruby-pg ruby-railties
    [[ "$(goose --version 2>/dev/null)" == *"$goose" ]] ||
        GOBIN="$tools/bin" go install -tags "$only_postgres" "github.com/pressly/goose/v3/cmd/goose@$goose"
    FENCEPOST_BINARY="$(debug_binary)" tests/integrations/migrations/run
}
