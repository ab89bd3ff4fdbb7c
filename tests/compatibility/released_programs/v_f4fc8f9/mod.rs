//! Programs for release f4fc8f9 compile. If one does not, change the library. Its other examples are those of eb3ddfb.

#[rustfmt::skip]
#[allow(warnings, reason = "unchanged copies, which are only compiled")]
mod examples {
    mod guarded_write;
    mod transfer;
}

#[test]
fn the_copies_of_the_examples_are_unchanged() {
    let copies = concat!(
        include_str!("examples/guarded_write.rs"),
        include_str!("examples/transfer.rs"),
    );
    assert_eq!(
        super::sha256(copies),
        "50ef554f6c067558fb462b033b07f909b7d9f67e9d6fa599f2858e7dacd4a09b",
        "restore them with `git show f4fc8f9:examples/NAME.rs`"
    );
}
