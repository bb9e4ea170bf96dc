//! An ordered map that is compact while it is small. Most keys have few rows, and a tree's first node has room for 11.

use super::Key;
use keystead_stream::engine::rows::{Ordered, compare};
use std::collections::{BTreeMap, VecDeque};

/// With more entries, the map becomes a tree.
const FEW: usize = 32;

pub(super) enum SmallMap<V> {
    Few(VecDeque<(Key, V)>),
    Many(BTreeMap<Ordered, V>),
}

impl<V> Default for SmallMap<V> {
    fn default() -> Self {
        SmallMap::Few(VecDeque::new())
    }
}

/// Rows mostly come in order, so the last entry is tried first.
#[inline]
fn search<V>(few: &VecDeque<(Key, V)>, key: &[u8]) -> Result<usize, usize> {
    match few.back().map(|(last, _)| compare(last, key)) {
        None | Some(std::cmp::Ordering::Less) => Err(few.len()),
        Some(std::cmp::Ordering::Equal) => Ok(few.len() - 1),
        Some(std::cmp::Ordering::Greater) => few.binary_search_by(|(other, _)| compare(other, key)),
    }
}

fn ordered(key: &[u8]) -> Ordered {
    Ordered(Key::from(key))
}

/// The items of whichever is present.
fn either<T>(
    few: Option<impl DoubleEndedIterator<Item = T>>,
    many: Option<impl DoubleEndedIterator<Item = T>>,
) -> impl DoubleEndedIterator<Item = T> {
    few.into_iter().flatten().chain(many.into_iter().flatten())
}

impl<V> SmallMap<V> {
    #[inline]
    pub(super) fn get(&self, key: &[u8]) -> Option<&V> {
        match self {
            SmallMap::Few(few) => search(few, key).ok().map(|at| &few[at].1),
            SmallMap::Many(many) => many.get(&ordered(key)),
        }
    }

    #[inline]
    pub(super) fn get_mut(&mut self, key: &[u8]) -> Option<&mut V> {
        match self {
            SmallMap::Few(few) => search(few, key).ok().map(|at| &mut few[at].1),
            SmallMap::Many(many) => many.get_mut(&ordered(key)),
        }
    }

    pub(super) fn insert(&mut self, key: &[u8], value: V) {
        match self {
            SmallMap::Few(few) if few.len() == FEW => {
                *self = SmallMap::Many(few.drain(..).map(|(key, value)| (Ordered(key), value)).collect());
                self.insert(key, value);
            }
            SmallMap::Few(few) => match search(few, key) {
                Ok(at) => few[at].1 = value,
                Err(at) => {
                    if few.len() == few.capacity() {
                        few.reserve_exact(few.len().max(1));
                    }
                    few.insert(at, (Key::from(key), value));
                }
            },
            SmallMap::Many(many) => drop(many.insert(ordered(key), value)),
        }
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<V> {
        match self {
            SmallMap::Few(few) => few.remove(search(few, key).ok()?).map(|(_, value)| value),
            SmallMap::Many(many) => many.remove(&ordered(key)),
        }
    }

    pub(super) fn pop_first(&mut self) -> Option<(Key, V)> {
        match self {
            SmallMap::Few(few) if few.len() == 1 => std::mem::take(few).pop_front(),
            SmallMap::Few(few) => few.pop_front(),
            SmallMap::Many(many) => many.pop_first().map(|(key, value)| (key.0, value)),
        }
    }

    #[inline]
    pub(super) fn first(&self) -> Option<(&Key, &V)> {
        match self {
            SmallMap::Few(few) => few.front().map(|(key, value)| (key, value)),
            SmallMap::Many(many) => many.first_key_value().map(|(key, value)| (&key.0, value)),
        }
    }

    /// The first entry whose key is not before `from`.
    pub(super) fn seek(&self, from: &[u8]) -> Option<(&Key, &V)> {
        match self {
            SmallMap::Few(few) => few.get(search(few, from).unwrap_or_else(|at| at)).map(|(key, value)| (key, value)),
            SmallMap::Many(many) => many.range(ordered(from)..).next().map(|(key, value)| (&key.0, value)),
        }
    }

    /// The entries up to the key `last`, inclusive, or all.
    #[inline]
    pub(super) fn through<'a>(
        &'a self,
        last: Option<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = (&'a Key, &'a V)> + use<'a, V> {
        match self {
            SmallMap::Few(few) => {
                let end = last.map_or(few.len(), |last| search(few, last).map_or_else(|at| at, |at| at + 1));
                either(Some(few.range(..end).map(|(key, value)| (key, value))), None)
            }
            SmallMap::Many(many) => {
                let range = last.map_or_else(|| many.range(..), |last| many.range(..=ordered(last)));
                either(None, Some(range.map(|(key, value)| (&key.0, value))))
            }
        }
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        match self {
            SmallMap::Few(few) => either(Some(few.iter_mut().map(|(_, value)| value)), None),
            SmallMap::Many(many) => either(None, Some(many.values_mut())),
        }
    }

    /// An estimate of the memory that its entries take.
    pub(super) fn bytes(&self) -> usize {
        size_of::<(Key, V)>()
            * match self {
                SmallMap::Few(few) => few.capacity(),
                SmallMap::Many(many) => many.len().max(8) * 3 / 2,
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt, SeedableRng};

    #[test]
    fn it_agrees_with_a_tree_of_bytes_at_any_size() {
        let mut random = rand::rngs::StdRng::seed_from_u64(1);
        for common in 0..30 {
            let (mut map, mut model) = (SmallMap::default(), BTreeMap::new());
            for step in 0..300 {
                let mut key = vec![7; common];
                key.extend((0..random.random_range(0..10)).map(|_| random.random_range(0..2) * 255_u8));
                match random.random_range(0..5) {
                    0 => assert_eq!(map.remove(&key), model.remove(&key)),
                    1 => assert_eq!(map.pop_first().map(|it| it.1), model.pop_first().map(|it| it.1)),
                    _ => {
                        assert_eq!(map.get(&key).copied(), model.insert(key.clone(), step));
                        map.insert(&key, step);
                    }
                }
                assert_eq!(map.seek(&key).map(|it| it.1), model.range(key.clone()..).next().map(|it| it.1));
                assert!(map.through(Some(&key)).map(|it| it.1).eq(model.range(..=key).map(|it| it.1)));
            }
            assert!(matches!(map, SmallMap::Many(_)));
        }
    }
}
