//! The value of a register: a set of numbers, stored as bits.
//!
//! Every update adds its own number, so each lost update is visible as a missing number. A hundred thousand updates
//! need twelve kilobytes.

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NumberSet(Vec<u8>);

impl NumberSet {
    pub(crate) fn from_bytes(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    #[must_use]
    pub(crate) fn with(mut self, number: u64) -> Self {
        let (byte, bit) = byte_and_bit(number);
        if self.0.len() <= byte {
            self.0.resize(byte + 1, 0);
        }
        self.0[byte] |= bit;
        self
    }

    pub(crate) fn contains(&self, number: u64) -> bool {
        let (byte, bit) = byte_and_bit(number);
        self.0.get(byte).is_some_and(|found| found & bit != 0)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = u64> {
        let end = self.0.len() as u64 * 8;
        (0..end).filter(|number| self.contains(*number))
    }
}

fn byte_and_bit(number: u64) -> (usize, u8) {
    let byte = usize::try_from(number / 8).expect("a test makes fewer than 2^64 updates");
    (byte, 1 << (number % 8))
}

#[test]
fn a_set_contains_exactly_the_added_numbers() {
    let numbers = [0, 7, 8, 9, 1_000];
    let set = numbers
        .iter()
        .fold(NumberSet::default(), |set, &n| set.with(n));
    assert_eq!(set.iter().collect::<Vec<_>>(), numbers);
    assert_eq!(NumberSet::from_bytes(set.as_bytes().to_vec()), set);
    assert!(!set.contains(6) && !set.contains(1_000_000));
}
