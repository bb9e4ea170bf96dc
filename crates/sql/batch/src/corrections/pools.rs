//! The memory and the spill files that a peer's batch queries share.

use datafusion::error::Result;
use datafusion::execution::disk_manager::DiskManagerBuilder;
use datafusion::execution::memory_pool::{
    FairSpillPool, GreedyMemoryPool, MemoryConsumer, MemoryPool, MemoryReservation,
};
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use std::fmt;
use std::sync::Arc;

const MAX_SPILL_BYTES: u64 = 16 << 30;
/// Without a limit, one merge of spill files takes all the memory that is free.
const MERGED_FILES: usize = 8;

/// Keeps operators that can spill apart from those that cannot. In one pool, sorts fill the memory that their own
/// merges need in order to spill.
#[derive(Debug)]
struct Pools {
    spilling: FairSpillPool,
    others: GreedyMemoryPool,
}

impl Pools {
    fn of(&self, consumer: &MemoryConsumer) -> &dyn MemoryPool {
        if consumer.can_spill() { &self.spilling } else { &self.others }
    }
}

impl fmt::Display for Pools {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} and {}", self.spilling, self.others)
    }
}

impl MemoryPool for Pools {
    fn name(&self) -> &str {
        "queries"
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.of(consumer).register(consumer);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.of(consumer).unregister(consumer);
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.of(reservation.consumer()).grow(reservation, additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.of(reservation.consumer()).shrink(reservation, shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        self.of(reservation.consumer()).try_grow(reservation, additional)
    }

    fn reserved(&self) -> usize {
        self.spilling.reserved() + self.others.reserved()
    }
}

pub fn resources(bytes: usize) -> Result<Arc<RuntimeEnv>> {
    let spilling = bytes / 8 * 3;
    let pools = Pools { spilling: FairSpillPool::new(spilling), others: GreedyMemoryPool::new(bytes - spilling) };
    let disk = DiskManagerBuilder::default().with_max_temp_directory_size(MAX_SPILL_BYTES);
    let builder = RuntimeEnvBuilder::new().with_memory_pool(Arc::new(pools)).with_disk_manager_builder(disk);
    builder.with_max_spill_merge_fan_in(MERGED_FILES).build_arc()
}
