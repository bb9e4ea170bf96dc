//! Finds the keys that some conditions allow, so that only their partitions are read.

use super::conditions::{Condition, values_of};
use crate::Target;
use bytes::Bytes;
use keystead_sql_streaming::data::{Row, SqlType, Value};
use keystead_sql_streaming::tables::managed;

/// With more keys, one request for each is slower than a scan.
const MAX_KEYS: usize = 1_000;

impl Target {
    /// Whether rows are found by keys once these columns are known.
    pub(crate) fn is_found_by_key(&self, is_known: impl Fn(usize) -> bool) -> bool {
        let has_one_form = |at: &usize| match &self.types[*at] {
            SqlType::String | SqlType::Bytes | SqlType::Boolean => true,
            // Another program may have written equal values in different ways.
            SqlType::Date | SqlType::Timestamp(_) | SqlType::Decimal(..) => self.owns_map,
            ty => ty.is_integer(),
        };
        match &self.table.primary_key[..] {
            [] => self.table.is_single_row,
            key => key.iter().all(|at| is_known(*at) && has_one_form(at)),
        }
    }

    /// The distinct keys of all rows that can meet the conditions, if these name them.
    pub fn keys(&self, conditions: &[Condition]) -> Option<Vec<Bytes>> {
        let known = |at: usize| values_of(conditions, at).filter(|values| *values != [Value::Null]);
        if !self.is_found_by_key(|at| known(at).is_some()) {
            return None;
        } else if self.table.primary_key.is_empty() {
            return Some(vec![managed::SINGLE_KEY.into()]);
        }
        let lists = self.table.primary_key.iter().map(|at| known(*at)).collect::<Option<Vec<_>>>()?;
        let encode = |parts: Row| {
            let mut key = Vec::with_capacity(16);
            self.format.write_key(&parts, &mut key).ok().map(|()| Bytes::from(key))
        };
        let mut keys = combinations(&lists, MAX_KEYS)?.into_iter().map(encode).collect::<Option<Vec<_>>>()?;
        // A key holds a timestamp only as precisely as its column does.
        keys.sort_unstable();
        keys.dedup();
        Some(keys)
    }
}

/// Each choice of one value from every list, unless there are more than `most`.
pub(super) fn combinations(lists: &[&[Value]], most: usize) -> Option<Vec<Row>> {
    let count = lists.iter().try_fold(1_usize, |count, list| count.checked_mul(list.len())).filter(|it| *it <= most)?;
    let choice = |mut number: usize| {
        let pick = |list: &&[Value]| {
            let value = list[number % list.len()].clone();
            number /= list.len();
            value
        };
        lists.iter().map(pick).collect()
    };
    Some((0..count).map(choice).collect())
}
