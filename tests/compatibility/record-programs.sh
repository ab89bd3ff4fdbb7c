#!/usr/bin/env bash
# Archives the examples and READMEs of a release, for .ci/released-programs.
set -euo pipefail
if (($# != 2)); then
    echo "usage: $0 COMMIT OUT.tar.gz" >&2
    exit 2
fi
output=$(realpath "$2")
cd "$(dirname "$0")/../.."

programs=(
    README.md 'clients/*/README.md' src/{client,conformance,core,guards}/README.md docs/reference/{clients,orms}.md
    examples clients/{go,java,python,typescript}/examples clients/go/{.,fenceposttest}/example_test.go tests/server/examples.rs
)
# These tests run the programs, and supply what the fragments in the pages leave out. So they must be of the same release.
tests=(
    clients/go/stacks/{observing_test.go,readme_test.go,testdata/readme.go}
    clients/java/{packaging/readme/{Coroutines.kt,Metrics.java},stacks/{readme/ReadmeTest.java,tests/AccountServletTest.java}}
    clients/python/{tests_long/test_{celery,opentelemetry,web_examples}.py,tests_stacks/test_readme.py}
    clients/typescript/stacks/tests/{fastify,observing,readme}.test.ts
    tests/integrations/recipes/{leader_harness,test_{leader,partitions}_in_memory,test_payment}.py
)
# go.mod names the path that the Go programs import.
git archive --format tar.gz --output "$output" "$1" "${programs[@]}" "${tests[@]}" clients/go/go.mod
