//! Programs for release eb3ddfb compile. If one does not, change the library.

#[rustfmt::skip]
#[allow(warnings, reason = "unchanged copies, which are only compiled")]
mod examples {
    mod blocking;
    mod guarded_row;
    mod guarded_write;
    mod leader_election;
    mod unfenced_payment;
}

/// The names of 0fe82ac make no glob import ambiguous.
#[allow(unused_imports, reason = "only compiled")]
mod glob_imports {
    use fencepost::{resource::*, sequencer::*, *};
    use fencepost_core::*;
    use fencepost_guards::*;
    use fencepost_proto::failure::*;

    use self::{
        Client as _, Reason as _, grant as _, id as _, limits as _, resource as _, sequencer as _,
        token as _,
    };
}

#[test]
fn the_copies_of_the_examples_are_unchanged() {
    let copies = concat!(
        include_str!("examples/blocking.rs"),
        include_str!("examples/guarded_row.rs"),
        include_str!("examples/guarded_write.rs"),
        include_str!("examples/leader_election.rs"),
        include_str!("examples/unfenced_payment.rs"),
    );
    assert_eq!(
        super::sha256(copies),
        "37ac38a494ceefdfc98fb4d59b12fe41a61dfcd47828b12024f6c92f587c43c4",
        "restore them with `git show eb3ddfb:examples/NAME.rs`"
    );
}
