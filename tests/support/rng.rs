//! Pseudorandom numbers that a seed reproduces on every machine.
//!
//! The algorithm is SplitMix64 from Steele, Lea and Flood, "Fast splittable pseudorandom number generators"
//! (2014).

use std::time::Duration;

#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// A generator for one part of a run. It does not depend on how many numbers other parts use.
    pub fn fork(&self, part: u64) -> Self {
        let mut fork = Self(self.0 ^ part.wrapping_mul(0xd1b5_4a32_d192_ed03));
        fork.next();
        fork
    }

    #[expect(clippy::should_implement_trait, reason = "the numbers never end")]
    #[inline]
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number from 0 to `end - 1`.
    pub fn below(&mut self, end: u64) -> u64 {
        self.next() % end
    }

    #[inline]
    pub fn byte(&mut self) -> u8 {
        self.next().to_le_bytes()[0]
    }

    /// Returns true with a probability of 1 in `times`.
    pub fn one_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }

    pub fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        &from[usize::try_from(self.below(from.len() as u64)).unwrap()]
    }

    /// Returns true with a probability of `percentage`.
    pub fn percent(&mut self, percentage: u64) -> bool {
        self.below(100) < percentage
    }

    pub fn millis(&mut self, from: u64, to: u64) -> Duration {
        Duration::from_millis(from + self.below(to - from + 1))
    }

    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            let other = usize::try_from(self.below(last as u64 + 1)).unwrap();
            items.swap(last, other);
        }
    }
}

#[test]
fn the_seed_determines_all_numbers() {
    let numbers = |mut rng: Rng| (0..5).map(|_| rng.next()).collect::<Vec<_>>();
    assert_eq!(numbers(Rng::new(7)), numbers(Rng::new(7)));
    assert_ne!(numbers(Rng::new(7)), numbers(Rng::new(8)));
    assert_ne!(numbers(Rng::new(7).fork(1)), numbers(Rng::new(7).fork(2)));
}
