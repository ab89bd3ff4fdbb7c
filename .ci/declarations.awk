# Prints the declarations of Rust files that rustfmt has formatted, so that a change of an API changes the output.
# It leaves out comments, test modules, the bodies of functions, and functions that are neither public nor in a trait.
# It also leaves out private imports, the messages of errors, and the values of constants, such as help texts.
# Private types and fields stay, because they decide whether a public type is Send or Sync.

FNR == 1 { print FILENAME; body = signature = trait = -1; in_statement = in_attribute = 0; attributes = "" }
/^ *(\/\/|$)/ { next }
{ depth = match($0, /[^ ]/) }

body >= 0 && depth > body { next }
body >= 0 && depth == body && /^ *}$/ { body = -1; next }
# Any other line with this little indentation is part of a string. Printing too much is safe.
{ body = -1 }

# An attribute such as `cfg` is printed or left out with its item.
!in_statement && /^ *#\[.*[](]$/ && !in_attribute { in_attribute = 1; is_message = /^ *#\[error\(/ }
in_attribute {
    if (!is_message) attributes = attributes $0 "\n"
    in_attribute = !/]$/
    next
}
{ own_attributes = attributes; attributes = "" }

/^ *(pub\([^)]*\) )?use / && !in_statement { in_statement = 1 }
# A parameter of a generic type also begins with `const`, but ends with a comma.
/^ *(pub(\([^)]*\))? )?(const|static) [A-Z0-9_]+: .* =( |$)/ && !/,$/ && !in_statement {
    print own_attributes substr($0, 1, index($0, " ="))
    in_statement = 1
}
in_statement { in_statement = !/;( *\/\/.*)?$/; next }

depth == trait && /^ *}$/ { trait = -1 }
/^ *pub (unsafe )?trait / && !/[{]}$/ { trait = depth }
/^ *mod tests [{]$/ { body = depth; next }

/^ *(pub(\([^)]*\))? )?((const|async|unsafe) )*fn / {
    signature = depth
    is_public = /^ *pub / || trait >= 0
}
signature < 0 || is_public { print own_attributes $0 }
signature >= 0 && /[{};]$/ { if (/[{]$/) body = signature; signature = -1 }
