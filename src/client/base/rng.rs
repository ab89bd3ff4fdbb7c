//! Random numbers of a client, for request ids and jitter.

use std::sync::{Mutex, MutexGuard, PoisonError};

use rand::rngs::StdRng;
use rand::{Rng as _, RngExt as _, SeedableRng as _};

pub(crate) struct Rng(Mutex<StdRng>);

impl Rng {
    /// Seeds the generator with `seed`, which makes a simulation repeatable, or from the operating system.
    pub(crate) fn new(seed: Option<u64>) -> Self {
        let generator = seed.map_or_else(rand::make_rng, StdRng::seed_from_u64);
        Self(Mutex::new(generator))
    }

    /// 128 random bits. Two requests never have the same ones.
    pub(crate) fn request_id(&self) -> [u8; 16] {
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
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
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
        assert_ne!(Rng::new(None).request_id(), Rng::new(None).request_id());
    }

    #[test]
    fn numbers_are_within_their_bounds() {
        let rng = Rng::new(Some(1));
        assert!((0..100).all(|_| rng.below(3) < 3));
        assert_eq!(rng.below(0), 0);
        assert!((0..100).all(|_| (0.0..1.0).contains(&rng.fraction())));
    }
}
