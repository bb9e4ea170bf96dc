//! Remembers more read files of a watched directory than a checkpoint can name, as ranges of names.
//!
//! A range has a count and a checksum of its files, and the time of the newest. A running source knows the files
//! themselves. After a restart it finds them in the listing, and stops if it cannot tell them from new ones.

use super::errors::fatal;
use super::listing::Stamp;
use keystead_stream::Result;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use xxhash_rust::xxh3::xxh3_64;

/// The number of ranges, unless unread files stand between read ones.
const RANGES: usize = 256;

pub(super) type Files = BTreeMap<String, Stamp>;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Folded {
    pub(super) first: String,
    pub(super) last: String,
    pub(super) count: u64,
    /// The wrapping sum of the hashes of the names.
    pub(super) sum: u64,
    pub(super) newest_ns: u64,
}

fn hash(name: &str) -> u64 {
    xxh3_64(name.as_bytes())
}

/// Ranges for the `read` files. Any other `unnamed` file that falls into a range is newer than its members.
pub(super) fn fold<'a>(read: &Files, unnamed: impl Iterator<Item = (&'a String, &'a Stamp)>) -> Vec<Folded> {
    let (mut ranges, size) = (Vec::<Folded>::new(), read.len().div_ceil(RANGES) as u64);
    // Of the unread files since the start of the last range.
    let mut oldest_unread = u64::MAX;
    for (name, &Stamp { modified_ns, .. }) in unnamed {
        if !read.contains_key(name) {
            oldest_unread = oldest_unread.min(modified_ns);
            continue;
        }
        match ranges.last_mut() {
            Some(range) if range.count < size && range.newest_ns.max(modified_ns) < oldest_unread => {
                range.last.clone_from(name);
                (range.count, range.sum) = (range.count + 1, range.sum.wrapping_add(hash(name)));
                range.newest_ns = range.newest_ns.max(modified_ns);
            }
            _ => {
                let (first, last) = (name.clone(), name.clone());
                ranges.push(Folded { first, last, count: 1, sum: hash(name), newest_ns: modified_ns });
                oldest_unread = u64::MAX;
            }
        }
    }
    ranges
}

/// The members of these ranges among the files that the checkpoint does not name.
pub(super) fn unfold(ranges: &[Folded], unnamed: &Files) -> Result<Files> {
    let mut read = Files::new();
    for Folded { first, last, count, sum, newest_ns } in ranges {
        let inside = unnamed.range(first.clone()..).take_while(|(name, _)| *name <= last);
        let (mut old, new): (Vec<_>, Vec<_>) = inside.partition(|(_, stamp)| stamp.modified_ns <= *newest_ns);
        let surplus = old.iter().fold(sum.wrapping_neg(), |surplus, (name, _)| surplus.wrapping_add(hash(name)));
        let files = format!("the files from {first:?} to {last:?}");
        if let Some(arrival) = old.iter().position(|(name, _)| hash(name) == surplus) {
            old.remove(arrival);
        } else if surplus != 0 && old.len() as u64 >= *count {
            let cause = format!("some of {files} are new, but older than those that have been read");
            return Err(fatal(cause, "set the new files' modification time to now, and resume the pipeline"));
        } else if let Some((name, _)) = new.first().filter(|_| surplus != 0) {
            let cause = format!("some of {files} are gone or have changed, and {name:?} may be one of them");
            let remedy = "move the recently modified files away, resume the pipeline, and move the new ones back";
            return Err(fatal(cause, remedy));
        }
        read.extend(old.into_iter().map(|(name, stamp)| (name.clone(), *stamp)));
    }
    Ok(read)
}
