//! Groups keys by partition.
//!
//! This lets a load visit the partitions round-robin, so that an unresponsive partition is noticed immediately. Pure.

use keystead::types::{affinity_of, slot_of};

/// The keys of a load: numbers from 0, with a name each.
#[derive(Clone, Debug)]
pub struct Keys {
    by_partition: Vec<Vec<u32>>,
}

/// The name of a key.
pub fn name(number: u32) -> String {
    format!("key-{number:08}")
}

impl Keys {
    /// Distributes `count` keys over the partitions that start at `first_slots`, in ascending order.
    pub fn new(count: u32, first_slots: &[u16]) -> Keys {
        let mut by_partition = vec![Vec::new(); first_slots.len()];
        for number in 0..count {
            let slot = slot_of(affinity_of(name(number).as_bytes())).0;
            let after = first_slots.partition_point(|first| *first <= slot);
            by_partition[after.saturating_sub(1)].push(number);
        }
        Keys { by_partition }
    }

    /// How many partitions there are.
    pub fn partitions(&self) -> usize {
        self.by_partition.len()
    }

    /// A pseudo-random key of the partition, chosen by `draw`; `None` if the partition has no keys.
    pub fn draw(&self, partition: usize, draw: u64) -> Option<u32> {
        let keys = &self.by_partition[partition];
        (!keys.is_empty()).then(|| keys[(keystead_util::mix(draw) % keys.len() as u64) as usize])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_stands_in_the_partition_of_its_slot() {
        let firsts = [0, 100, 9000];
        let keys = Keys::new(5000, &firsts);
        assert_eq!(keys.by_partition.iter().map(Vec::len).sum::<usize>(), 5000);
        for (partition, numbers) in keys.by_partition.iter().enumerate() {
            let end = firsts.get(partition + 1).copied().unwrap_or(u16::MAX);
            for number in numbers {
                let slot = slot_of(name(*number).as_bytes()).0;
                assert!((firsts[partition]..end).contains(&slot), "{number} has slot {slot}");
            }
        }
        assert!(keys.draw(2, 7).is_some_and(|key| keys.by_partition[2].contains(&key)));
    }
}
