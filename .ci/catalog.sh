# shellcheck shell=bash
# The groups and descriptions of the steps, which it reads from .ci/steps.
#
# Each file there is a group, and its second line says what the group is for. A step is a function `step_NAME`. The first line of
# its comment is its purpose, and the second begins with `Needs:`.

readonly groups=(setup lints rust simulator faults libraries fencing http deployment compatibility releasing benchmarks)

# steps_of NAME: prints the steps of this group, or else NAME.
steps_of() {
    if [[ " ${groups[*]} " == *" $1 "* ]]; then
        sed -n 's/^step_\(\w*\)() .*/\1/p' ".ci/steps/$1.sh"
    else
        echo "$1"
    fi
}

# describe_group GROUP: prints a line for each step, with tabs between its name, its purpose and its needs.
describe_group() {
    awk -v OFS='\t' '
        /^step_/ {
            name = substr($1, 6, length($1) - 7)
            if (!lines || comment[2] !~ /^Needs: ./) {
                print FILENAME ": the comment of " name " must have its purpose, and then a line \"Needs: ...\"" >"/dev/stderr"
                exit 1
            }
            print name, comment[1], substr(comment[2], 8)
        }
        /^# / { comment[++lines] = substr($0, 3); next }
        { lines = 0; comment[2] = "" }' ".ci/steps/$1.sh"
}
