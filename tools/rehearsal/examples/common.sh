# shellcheck shell=bash
# Each example runs in an empty directory, with the variables that ../libraries and ../registries.sh export. It reads
# names and text from the checkout in $ROOT, but no code of a library.

fail() {
    echo "$0: $1" >&2
    exit 1
}

# first_block PAGE INFO [HEADING [CODE]]: prints the first code block with this text after its opening fence, from the
# heading on. With CODE, it skips the blocks that do not contain it.
first_block() {
    awk -v fence="\`\`\`$2" -v heading="${3:-}" -v code="${4:-}" '
        heading == "" || $0 == "## " heading { found = 1 }
        inside && $0 == "```" {
            if (code == "" || index(block, code)) { printf "%s", block; exit }
            inside = 0; block = ""
        }
        inside { block = block $0 "\n" }
        found && $0 == fence { inside = 1 }' "$ROOT/$1" | grep '' ||
        fail "$1 has no block '$2'${4:+ that contains $4}"
}

# pip_install WHEEL PACKAGE...: creates ./venv with the project of this wheel from the rehearsal's index, and the
# dependencies from the usual one.
pip_install() {
    local file="${1##*/}"
    python3 -m venv venv
    venv/bin/pip --isolated download --quiet --disable-pip-version-check --no-deps --index-url "$PYPI_INDEX" --dest wheels \
        --only-binary :all: "${file%%-*}==$VERSION"
    venv/bin/pip install --quiet --disable-pip-version-check --no-compile wheels/*.whl "${@:2}"
}
