//! The names of a batch's file and of its temporary files. They must not change between releases, or a batch that is
//! published again after an upgrade would be duplicated.

use keystead_stream::BatchId;
use xxhash_rust::xxh3::xxh3_64;

/// Ends the name of every temporary file, and of nothing that anyone else writes.
pub(super) const TEMPORARY_SUFFIX: &str = ".keystead.tmp";
const LABEL_CHARS: usize = 48;

pub(super) struct BatchName {
    /// Common to the batches of one launch, sink and partition.
    series: String,
    number: u64,
    extension: &'static str,
}

impl BatchName {
    pub(super) fn new(id: &BatchId, extension: &'static str) -> BatchName {
        // The labels are for people and may collide. The digest keeps launches and sinks apart.
        let digest = xxh3_64(format!("{}:{}:{}{}", id.launch, id.pipeline.len(), id.pipeline, id.sink).as_bytes());
        let series = format!("{}-{}-{digest:016x}-{:05}-", label(&id.pipeline), label(&id.sink), id.partition);
        BatchName { series, number: id.number, extension }
    }

    pub(super) fn file(&self) -> String {
        format!("{}{:010}.{}", self.series, self.number, self.extension)
    }

    pub(super) fn temporary_prefix(&self) -> String {
        format!(".{}.", self.file())
    }

    /// Whether a temporary file belongs to this batch or an earlier one of its series.
    pub(super) fn supersedes(&self, temporary: &str) -> bool {
        let rest = temporary.strip_prefix('.').and_then(|name| name.strip_prefix(&self.series));
        rest.and_then(|rest| rest.split('.').next()?.parse::<u64>().ok()).is_some_and(|number| number <= self.number)
    }
}

/// Safe in a file name, and not starting with a character that hides a file or starts an option.
fn label(name: &str) -> String {
    let safe = name.chars().skip_while(|character| !character.is_ascii_alphanumeric()).take(LABEL_CHARS);
    let label: String = safe.map(|c| if c.is_ascii_alphanumeric() || c == '-' { c } else { '_' }).collect();
    if label.is_empty() { "part".to_owned() } else { label }
}
