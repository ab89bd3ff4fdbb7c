# Prints the declarations of Rust files that rustfmt has formatted, so that a change of an API changes the output.
# It leaves out comments, test modules, the bodies of functions, and functions that are neither public nor in a trait.
# Private types and fields stay, because they decide whether a public type is Send or Sync.

FNR == 1 { print FILENAME; body = signature = trait = -1 }
/^ *(\/\/|$)/ { next }
{ depth = match($0, /[^ ]/) }

body >= 0 && depth > body { next }
body >= 0 && depth == body && /^ *}$/ { body = -1; next }
# Any other line with this little indentation is part of a string. Printing too much is safe.
{ body = -1 }

depth == trait && /^ *}$/ { trait = -1 }
/^ *pub (unsafe )?trait / && !/[{]}$/ { trait = depth }
/^ *mod tests [{]$/ { body = depth; next }

/^ *(pub(\([^)]*\))? )?((const|async|unsafe) )*fn / {
    signature = depth
    is_public = /^ *pub / || trait >= 0
    # An attribute such as `cfg` must not seem to belong to the next item.
    if (!is_public && has_attribute) print "fn"
}
signature < 0 || is_public { print }
{ has_attribute = /]$/ }
signature >= 0 && /[{};]$/ { if (/[{]$/) body = signature; signature = -1 }
