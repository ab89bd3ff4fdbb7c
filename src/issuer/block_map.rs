//! A sorted map that stores its entries in blocks.
//!
//! A copy shares the blocks, so it costs almost nothing. A snapshot is written from such a copy while the state
//! changes: a change first copies its block, if the snapshot still needs it.
//!
//! Keys that are added in ascending order, such as tokens, fill the blocks completely. A B-tree would leave almost
//! half of its slots empty.

use std::sync::Arc;

/// Changes move or copy up to this many entries.
const BLOCK_ENTRIES_MAX: usize = 64;

#[derive(Debug, Clone)]
pub(super) struct BlockMap<K, V> {
    /// Sorted; none is empty.
    blocks: Vec<Block<K, V>>,
    len: usize,
}

/// Some consecutive entries of a map.
pub(super) type Block<K, V> = Arc<Vec<(K, V)>>;

impl<K, V> Default for BlockMap<K, V> {
    fn default() -> Self {
        Self {
            blocks: Vec::new(),
            len: 0,
        }
    }
}

impl<K: Ord, V> BlockMap<K, V> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    pub(super) fn get(&self, key: &K) -> Option<&V> {
        let block = self.blocks.get(self.block_for(key))?;
        Some(&block[position(block, key).ok()?].1)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        let entries = self.blocks.iter().flat_map(|block| block.iter());
        entries.map(|(key, value)| (key, value))
    }

    /// Returns the values whose keys are at least `first`.
    pub(super) fn values_from(&self, first: K) -> impl Iterator<Item = &V> {
        let blocks = self.blocks[self.block_for(&first)..].iter();
        blocks
            .flat_map(|block| block.iter())
            .skip_while(move |(key, _)| *key < first)
            .map(|(_, value)| value)
    }

    pub(super) fn first_key(&self) -> Option<&K> {
        self.iter().next().map(|(key, _)| key)
    }

    pub(super) fn last_key(&self) -> Option<&K> {
        self.blocks.last()?.last().map(|(key, _)| key)
    }

    pub(super) fn into_blocks(self) -> impl Iterator<Item = Block<K, V>> {
        self.blocks.into_iter()
    }

    /// Returns the only block that can contain the key.
    fn block_for(&self, key: &K) -> usize {
        let next = self.blocks.partition_point(|block| block[0].0 <= *key);
        next.saturating_sub(1)
    }
}

impl<K: Ord + Clone, V: Clone> BlockMap<K, V> {
    pub(super) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let at = self.block_for(key);
        let block = self.blocks.get_mut(at)?;
        let entry = position(block, key).ok()?;
        Some(&mut Arc::make_mut(block)[entry].1)
    }

    /// Adds or replaces an entry, and returns the old value.
    pub(super) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let at = self.block_for(&key);
        let is_last = at + 1 == self.blocks.len();
        let Some(block) = self.blocks.get_mut(at) else {
            self.blocks.push(Arc::new(vec![(key, value)]));
            self.len = 1;
            return None;
        };
        let entry = match position(block, &key) {
            Ok(entry) => {
                let old = &mut Arc::make_mut(block)[entry].1;
                return Some(std::mem::replace(old, value));
            }
            Err(entry) => entry,
        };
        self.len += 1;
        if entry == BLOCK_ENTRIES_MAX && is_last {
            self.blocks.push(Arc::new(vec![(key, value)]));
            return None;
        }
        let block = Arc::make_mut(block);
        if block.len() < BLOCK_ENTRIES_MAX {
            block.insert(entry, (key, value));
            return None;
        }
        let mut upper = block.split_off(BLOCK_ENTRIES_MAX / 2);
        match entry.checked_sub(block.len()) {
            Some(entry) => upper.insert(entry, (key, value)),
            None => block.insert(entry, (key, value)),
        }
        self.blocks.insert(at + 1, Arc::new(upper));
        None
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        let at = self.block_for(key);
        let block = self.blocks.get_mut(at)?;
        let entry = position(block, key).ok()?;
        let block = Arc::make_mut(block);
        let (_, value) = block.remove(entry);
        self.len -= 1;
        if block.is_empty() {
            self.blocks.remove(at);
            return Some(value);
        }
        if block.len() <= block.capacity() / 2 {
            block.shrink_to_fit();
        }
        if block.len() <= BLOCK_ENTRIES_MAX / 4 {
            self.merge(at);
        }
        Some(value)
    }

    /// Merges a small block with the next or the previous one, if both fit into one.
    fn merge(&mut self, small: usize) {
        let fit = |first: &usize| {
            let both = self.blocks.get(*first..first + 2);
            both.is_some_and(|both| both[0].len() + both[1].len() <= BLOCK_ENTRIES_MAX)
        };
        let firsts = [Some(small), small.checked_sub(1)];
        if let Some(first) = firsts.into_iter().flatten().find(fit) {
            let mut second = self.blocks.remove(first + 1);
            Arc::make_mut(&mut self.blocks[first]).append(Arc::make_mut(&mut second));
        }
    }
}

/// Returns where the key is, or where it belongs.
fn position<K: Ord, V>(block: &[(K, V)], key: &K) -> Result<usize, usize> {
    block.binary_search_by(|(other, _)| other.cmp(key))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// A generator of random numbers by G. Marsaglia.
    fn next(random: &mut u64) -> u64 {
        *random ^= *random << 13;
        *random ^= *random >> 7;
        *random ^= *random << 17;
        *random
    }

    fn entries(map: &BlockMap<u64, u64>) -> Vec<(u64, u64)> {
        map.iter().map(|(key, value)| (*key, *value)).collect()
    }

    #[test]
    fn it_has_the_same_entries_as_a_b_tree_and_copies_stay_as_they_were() {
        let (mut map, mut model) = (BlockMap::default(), BTreeMap::new());
        let (mut copy, mut copied) = (map.clone(), Vec::new());
        let mut random = 1;
        for step in 0..60_000 {
            // The number of entries grows to about 2,000 and falls again.
            let grows = step / 10_000 % 2 == 0;
            let key = next(&mut random) % 4_000;
            if next(&mut random) % 8 < if grows { 6 } else { 1 } {
                assert_eq!(map.insert(key, step), model.insert(key, step));
            } else {
                assert_eq!(map.remove(&key), model.remove(&key));
            }
            let changed = next(&mut random) % 4_000;
            assert_eq!(map.get(&changed), model.get(&changed));
            if let Some(value) = map.get_mut(&changed) {
                *value += 1;
                *model.get_mut(&changed).unwrap() += 1;
            }
            assert_eq!((map.len(), map.is_empty()), (model.len(), model.is_empty()));
            assert_eq!(map.first_key(), model.keys().next());
            assert_eq!(map.last_key(), model.keys().next_back());
            if step % 1_000 == 0 {
                assert!(entries(&map).into_iter().eq(model.clone()));
                assert_eq!(entries(&copy), copied);
                (copy, copied) = (map.clone(), entries(&map));
            }
        }
    }

    #[test]
    fn blocks_stay_full() {
        let mut map = BlockMap::default();
        for key in 0..6_400 {
            map.insert(key, key);
        }
        assert_eq!(map.blocks.len(), 6_400 / BLOCK_ENTRIES_MAX);
        // Descending keys belong after a full block.
        let mut descending = map.clone();
        for key in (10_000..16_400).rev() {
            descending.insert(key, key);
        }
        assert!(descending.blocks.len() <= 3 * 6_400 / BLOCK_ENTRIES_MAX);
        // One entry of each block remains.
        for key in (0..6_400).filter(|key| key % 64 != 0) {
            map.remove(&key);
        }
        assert_eq!(map.len(), 100);
        assert!(map.blocks.len() <= 8, "{}", map.blocks.len());
    }
}
