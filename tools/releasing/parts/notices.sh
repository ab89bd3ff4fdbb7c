# shellcheck shell=bash
# Prints the licenses and notices of third-party code, for the programs and for the wheels of the Python client.
# It copies the files that the crates ship. Those of ring and mimalloc include the licenses of their C code.

heading() {
    component="$1"
    printf '\n%s\n%s\n' ================================================================================ "$component"
}

# add_text TITLE FILE: prints the file, unless an earlier component has the same text.
declare -A first_with
add_text() {
    local hash
    hash="$(tr -d '[:space:]' <"$2" | sha256sum)"
    if [[ -n "${first_with[$hash]:-}" ]]; then
        printf '\n--- %s: the same as %s\n' "$1" "${first_with[$hash]}"
    else
        first_with[$hash]="$1 of $component"
        printf '\n--- %s\n\n%s\n' "$1" "$(tr -d '\r' <"$2")"
    fi
}

# add_crate JSON
add_crate() {
    local fields directory license names name
    mapfile -t fields < <(jq -r '"\(.name) \(.version)", .manifest_path, .license, .repository // "", (.authors | join(", "))' <<<"$1")
    directory="${fields[1]%/*}" license="${fields[2]}"
    heading "${fields[0]}"
    printf '%s\n' "License: $license" ${fields[3]:+"Source: ${fields[3]}"} ${fields[4]:+"Authors: ${fields[4]}"}
    mapfile -t names < <(find "$directory" -type f -printf '%P\n' |
        grep -iE '(^|/)((un)?licen[cs]e|copying|copyright|notice)[^/]*$' | grep -v '\.rs$' | LC_ALL=C sort)
    for name in "${names[@]}"; do
        add_text "$name" "$directory/$name"
    done
    ((${#names[@]} == 0)) || return 0
    case "$license" in
    MIT) name=MIT ;;
    Apache-2.0 | "MIT OR Apache-2.0" | "Apache-2.0 OR MIT") name=Apache-2.0 ;;
    *) fail "the crate $component ships no license file, and this script has no text for '$license'" ;;
    esac
    add_text "the standard text of $name" "$rust/licenses/$name.txt"
}

# add_from_zig COMPONENT FILE [NOTE]
add_from_zig() {
    local zig
    zig="$(python3 -c 'import ziglang; print(ziglang.__path__[0])')"
    heading "$1"
    [[ -z "${3:-}" ]] || echo "$3"
    add_text "${2##*/}" "$zig/$2"
}

# print_notices CRATES: covers this output of crates_in, and what Rust and Zig add for glibc and macOS. It needs both tools.
# shellcheck disable=SC2154 # common.sh sets the versions
print_notices() {
    local rust crates crate
    rust="$(rustc --print sysroot)/share/doc/rust"
    crates="$(jq -c '.[] | select(.source)' <<<"$1")"
    while read -r crate; do
        add_crate "$crate"
    done <<<"$crates"

    heading "The standard library of Rust $rust_version"
    python3 -X utf8 -c 'import html, re, sys; print(html.unescape(re.sub("<[^>]*>", "", sys.stdin.read())))' \
        <"$rust/COPYRIGHT-library.html" | sed 's/^[[:space:]]*//' | cat --squeeze-blank

    add_from_zig "The runtime library of Zig $zig_version" LICENSE
    add_from_zig "LLVM's libunwind, from Zig $zig_version" lib/libunwind/LICENSE.TXT
    add_from_zig "The startup code of glibc, from Zig $zig_version" lib/libc/glibc/LICENSES \
        "License: LGPL-2.1-or-later, with an exception that permits linking it into any program"
}
