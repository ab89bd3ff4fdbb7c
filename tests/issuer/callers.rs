//! The counts of a caller follow its grants and waiters, also through snapshots.

use fencepost_core::resource::Holder;
use fencepost_issuer::Machine;
use fencepost_testing::rng::Rng;

use crate::fixture::{Fixture, acquire, waiting};

/// Names that sort next to each other, or begin with each other.
const CALLERS: [&str; 4] = ["a", "a.b", "a0", "é"];

fn assert_counts(machine: &Machine) {
    for caller in CALLERS {
        let is_own = |holder: &Holder| holder.as_str().starts_with(&format!("{caller}/"));
        let grants = machine.grants().filter(|one| is_own(&one.holder)).count();
        let waiters = machine.all_waiters().filter(|one| is_own(&one.holder));
        let counts = machine.caller_counts(caller);
        assert_eq!(
            (counts.grants as usize, counts.waiters as usize),
            (grants, waiters.count()),
            "{caller}"
        );
    }
}

#[test]
fn the_counts_are_right_while_callers_grow_and_shrink() {
    let (mut fixture, mut rng) = (Fixture::new(), Rng::new(1));
    for round in 0..2 {
        for step in 0..500 {
            let caller = *rng.pick(&CALLERS);
            let holder = match rng.below(10) {
                0 => caller.to_owned(),
                1 => format!("{caller}/a/{}", rng.below(3)),
                _ => format!("{caller}/{}", rng.below(80)),
            };
            let resource = format!("r{}", rng.below(150));
            let request = waiting(acquire(&resource, &holder, &format!("{round}-{step}")));
            fixture.acquire(request.clone());
            if rng.one_in(10) {
                fixture.withdraw(&[request.request], request.attempt);
            }
            assert_counts(fixture.machine());
        }
        let counts = fixture.machine().caller_counts("a");
        assert!(counts.grants > 10 && counts.waiters > 40, "{counts:?}");
        if round == 0 {
            fixture.restart();
        }
        loop {
            assert_counts(fixture.machine());
            let oldest = fixture.machine().grants().next().map(|grant| grant.token);
            let Some(token) = oldest else { break };
            fixture.release(token.value());
        }
        assert_eq!(fixture.machine().waiters_len(), 0);
    }
}
