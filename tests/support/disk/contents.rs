//! The contents of a simulated disk, with the writes that a power cut may undo.

use crate::rng::Rng;

/// The unit that a disk writes atomically, in bytes.
const SECTOR: usize = 512;

/// What a power cut undoes of the writes since the last flush.
#[derive(Clone, Debug)]
pub enum Loss {
    /// All of them.
    Unflushed,
    /// Some of them, in any order. Some writes may be torn.
    Partial(Rng),
}

impl Loss {
    /// Returns the loss for one of several disks that lose power together.
    pub fn for_disk(&self, nth: u64) -> Self {
        match self {
            Self::Unflushed => Self::Unflushed,
            Self::Partial(rng) => Self::Partial(rng.fork(nth)),
        }
    }
}

pub(super) struct DiskContents {
    bytes: Vec<u8>,
    /// Writes since the last flush, in order.
    unflushed: Vec<Write>,
}

struct Write {
    at: usize,
    before: Vec<u8>,
    after: Vec<u8>,
}

impl DiskContents {
    /// Creates an empty disk. It uses memory only for written data.
    pub(super) fn new(size: usize) -> Self {
        Self {
            bytes: vec![0; size],
            unflushed: Vec::new(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn read(&self, at: usize, size: usize) -> &[u8] {
        let at = at.min(self.len());
        &self.bytes[at..self.len().min(at + size)]
    }

    pub(super) fn write(&mut self, at: usize, data: &[u8]) {
        let place = &mut self.bytes[at..at + data.len()];
        self.unflushed.push(Write {
            at,
            before: place.to_vec(),
            after: data.to_vec(),
        });
        place.copy_from_slice(data);
    }

    pub(super) fn flush(&mut self) {
        self.unflushed.clear();
    }

    pub(super) fn cut(&mut self, loss: Loss) {
        let unflushed = std::mem::take(&mut self.unflushed);
        for write in unflushed.iter().rev() {
            self.bytes[write.at..][..write.before.len()].copy_from_slice(&write.before);
        }
        let Loss::Partial(mut rng) = loss else { return };
        let share = rng.below(101);
        for write in &unflushed {
            let sectors = write.after.len().div_ceil(SECTOR);
            let reached = match rng.below(100) {
                roll if roll < share => write.after.len(),
                _ if rng.one_in(4) => SECTOR * usize::try_from(rng.below(sectors as u64)).unwrap(),
                _ => 0,
            };
            self.bytes[write.at..][..reached].copy_from_slice(&write.after[..reached]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written() -> DiskContents {
        let mut contents = DiskContents::new(4 * SECTOR);
        contents.write(0, &[1; SECTOR]);
        contents.flush();
        contents.write(0, &[2; 2 * SECTOR]);
        contents.write(SECTOR, &[3; 2 * SECTOR]);
        contents
    }

    #[test]
    fn a_power_cut_undoes_exactly_the_unflushed_writes() {
        let mut contents = written();
        assert_eq!(contents.read(SECTOR, SECTOR), [3; SECTOR]);
        contents.cut(Loss::Unflushed);
        assert_eq!(contents.read(0, SECTOR), [1; SECTOR]);
        assert_eq!(contents.read(SECTOR, 9 * SECTOR), [0; 3 * SECTOR]);
    }

    #[test]
    fn a_partial_loss_keeps_whole_sectors_and_depends_only_on_the_seed() {
        let mut seen = std::collections::BTreeSet::new();
        for seed in 0..200 {
            let after = |mut contents: DiskContents| {
                contents.cut(Loss::Partial(Rng::new(seed)));
                contents.bytes
            };
            let bytes = after(written());
            assert_eq!(bytes, after(written()));
            for sector in bytes.chunks(SECTOR) {
                assert!(
                    sector.iter().all(|byte| *byte == sector[0]),
                    "half a sector"
                );
            }
            seen.insert(bytes.iter().step_by(SECTOR).copied().collect::<Vec<_>>());
        }
        for left in [
            [1, 0, 0, 0],
            [2, 2, 0, 0],
            [1, 3, 3, 0],
            [2, 3, 3, 0],
            [2, 0, 0, 0],
        ] {
            assert!(seen.contains(&left[..]), "{left:?} is not among {seen:?}");
        }
    }
}
