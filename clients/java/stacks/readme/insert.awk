# Prints the second file, with each line "// README: NAME" replaced by the block "```java NAME" of the first.
FNR == NR {
    if (/^```/) name = $1 == "```java" ? $2 : ""
    else if (name != "") blocks[name] = blocks[name] $0 "\n"
    next
}
$1 == "//" && $2 == "README:" {
    if (!($3 in blocks)) {
        print "the README has no example " $3 > "/dev/stderr"
        exit 1
    }
    printf "%s", blocks[$3]
    next
}
{ print }
# The linter would report these imports as unused in the template.
/^package / {
    split("fencepost.client fencepost.guard fencepost.shedlock jakarta.persistence java.time java.util " \
        "net.javacrumbs.shedlock.core net.javacrumbs.shedlock.spring.annotation org.springframework.context.annotation " \
        "org.springframework.scheduling.annotation org.springframework.scheduling.concurrent " \
        "org.springframework.dao org.springframework.transaction", packages)
    for (i in packages) print "import " packages[i] ".*;"
    print "import org.springframework.transaction.annotation.Transactional;"
}
