//! Git does not stage the secrets that the commands create.

use fencepost_testing::scratch;

use crate::secured_node::expect;

const START: &str = "cd \"$(mktemp -d -p .)\"; git init -q; \
    staged() { git add -A; echo staged: $(git ls-files).; }";

#[tokio::test]
async fn keys_and_access_tokens_stay_out_of_git() {
    let directory = scratch::in_memory();
    let cases = [
        (
            "fencepost cert ca; fencepost cert node a.test --out a; fencepost cert client b.test --out b; staged",
            0,
            "staged: .gitignore a.pem b.pem ca.pem.",
        ),
        (
            "fencepost cert ca --dir tls; fencepost cert ca --dir tls --force; staged; wc -l <tls/.gitignore",
            0,
            "staged: tls/.gitignore tls/ca.pem.\n1\n",
        ),
        // The last line of the user's list has no end.
        (
            "printf own >.gitignore; touch own; fencepost cert ca; staged",
            0,
            "staged: .gitignore ca.pem.",
        ),
        (
            "touch a1; fencepost token --file app.token; fencepost token --file 'a[1]'; fencepost token --file '#b '; staged",
            0,
            "staged: .gitignore a1.",
        ),
        (
            "mkdir .gitignore; fencepost cert ca; test -s ca-key.pem",
            0,
            "keep ./ca-key.pem out of Git yourself",
        ),
    ];
    expect(directory.path(), START, &cases).await;
}
