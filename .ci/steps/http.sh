# shellcheck shell=bash
# Tests the JSON API, as other tools call it, and the web page.

readonly undici_version=8.14.1

# Checks a node against proto/openapi.yaml, and that all versions of HTTP get the same responses.
# Needs: root, tools, Python
step_openapi() {
    check_description quick
}

# Does the same with many more generated requests.
# Needs: root, tools, Python
step_openapi_long() {
    check_description long
}

check_description() {
    local environment="$PWD/target/schemathesis"
    .ci/clients/python environment "$environment" -r "$PWD/tests/integrations/json-api/requirements.txt"
    FENCEPOST_BINARY="$(debug_binary)" tests/integrations/json-api/description "$environment/bin" "$1"
    FENCEPOST_BINARY="$(debug_binary)" tests/integrations/json-api/protocols "$environment/bin/python"
}

# Runs the examples of docs/locks-over-http.md under faults and behind proxies.
# Needs: root, tools, Node.js
step_http_examples() {
    php -r 'new PDO("sqlite::memory:");' &>/dev/null || apt_install php-cli php-sqlite3
    ruby -r sqlite3 -e '' 2>/dev/null || apt_install ruby ruby-sqlite3
    from_apt haproxy haproxy
    from_apt nginx nginx
    local packages="$tools/undici-$undici_version"
    [[ -d "$packages/node_modules/undici" ]] ||
        npm install --silent --ignore-scripts --no-audit --no-fund --prefix "$packages" "undici@$undici_version"
    FENCEPOST_BINARY="$(debug_binary)" tests/integrations/json-api/examples "$packages"
    FENCEPOST_BINARY="$(debug_binary)" tests/integrations/json-api/proxies
}

# Checks the format, the lints and the types of the page of `fencepost ui`.
# Needs: Node.js
step_web_page_lints() {
    .ci/ui check
}

# Tests that page in Chromium.
# Needs: root, tools, Node.js
# FENCEPOST_SCREENSHOTS names a directory for pictures of the page.
step_browser() {
    from_apt chromium chromium
    [[ -z "${FENCEPOST_SCREENSHOTS:-}" || -d /usr/share/fonts/opentype/inter ]] || apt_install fonts-inter
    FENCEPOST_BINARY="$(debug_binary)" .ci/ui test
}
