//! Random numbers of a client, for request ids and jitter.

use std::sync::{Mutex, MutexGuard, PoisonError};

use rand::rngs::{StdRng, SysRng};
use rand::{Rng as _, RngExt as _, SeedableRng as _, TryRng as _};

pub(crate) struct Rng {
    generator: Mutex<StdRng>,
    has_fixed_seed: bool,
}

impl Rng {
    /// Seeds the generator with `seed`, which makes a simulation repeatable, or from the operating system.
    pub(crate) fn new(seed: Option<u64>) -> Self {
        let from_system = || StdRng::from_seed(system_bytes());
        Self {
            generator: Mutex::new(seed.map_or_else(from_system, StdRng::seed_from_u64)),
            has_fixed_seed: seed.is_some(),
        }
    }

    /// 128 random bits. Two requests never have the same ones.
    ///
    /// A fork or a restored snapshot copies every generator in the process. Two copies that sent the same request would
    /// both get its grant, so each id comes from the operating system.
    pub(crate) fn request_id(&self) -> [u8; 16] {
        if !self.has_fixed_seed {
            return system_bytes();
        }
        let mut bytes = [0; 16];
        self.generator().fill_bytes(&mut bytes);
        bytes
    }

    /// A number from 0 (inclusive) to 1 (exclusive).
    pub(crate) fn fraction(&self) -> f64 {
        self.generator().random()
    }

    /// An index below `count`; 0 if `count` is 0.
    pub(crate) fn below(&self, count: usize) -> usize {
        self.generator().random_range(0..count.max(1))
    }

    fn generator(&self) -> MutexGuard<'_, StdRng> {
        // A generator has no intermediate state that a panic in another thread could leave behind.
        self.generator
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

fn system_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SysRng
        .try_fill_bytes(&mut bytes)
        .expect("the operating system provides random bytes");
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_seed_gives_the_same_numbers() {
        assert_eq!(
            Rng::new(Some(7)).request_id(),
            Rng::new(Some(7)).request_id()
        );
    }

    #[test]
    fn copies_of_a_process_get_different_ids() {
        let [parent, child] = [(); 2].map(|()| Rng::new(None));
        for copy in [&parent, &child] {
            *copy.generator() = StdRng::seed_from_u64(7);
        }
        assert_ne!(parent.request_id(), child.request_id());
    }

    #[test]
    fn numbers_are_within_their_bounds() {
        let rng = Rng::new(Some(1));
        assert!((0..100).all(|_| rng.below(3) < 3));
        assert_eq!(rng.below(0), 0);
        assert!((0..100).all(|_| (0.0..1.0).contains(&rng.fraction())));
    }
}
