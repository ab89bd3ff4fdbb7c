//! Programs for release 1d1e29c compile. If one does not, change the library. Its other examples are those of eb3ddfb.

#[rustfmt::skip]
#[allow(warnings, reason = "unchanged copies, which are only compiled")]
mod examples {
    mod transfer;
}

#[test]
fn the_copies_of_the_examples_are_unchanged() {
    assert_eq!(
        super::sha256(include_str!("examples/transfer.rs")),
        "0779dd369a542a99be0f7b73bbf503cf6c05d5e2e416203220d502ccb7f4ce1c",
        "restore it with `git show 1d1e29c:examples/transfer.rs`"
    );
}
