//! Stops the retries of a call that ends its worker each time, which would keep the app from serving other calls.

use keystead_base::error::{Code, Error};
use keystead_partition::compute::{Handled, TaskError};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

const MAX_LOSSES: u32 = 3;
const MAX_CALLS: usize = 256;

/// How often in a row each call has lost its worker, by the call's hash.
#[derive(Default)]
pub(crate) struct Losses(Mutex<BTreeMap<u64, u32>>);

impl Losses {
    /// Makes the error of a call's last allowed loss final.
    pub(crate) fn judge<T>(&self, call: impl Hash, outcome: Handled<T>) -> Handled<T> {
        let is_lost = matches!(&outcome, Err(TaskError::Grid(error)) if error.code == Code::TaskNotCarried);
        let mut calls = self.0.lock();
        if calls.is_empty() && !is_lost {
            return outcome;
        }
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(call);
        let losses = calls.remove(&hash).unwrap_or(0) + 1;
        if is_lost && losses == MAX_LOSSES {
            let what = format!("the worker ended {MAX_LOSSES} times during this call, which has had no effect");
            return Err(Error::new(Code::TaskPanicked, what).remedy("`keystead app logs` shows why").into());
        }
        if is_lost {
            if calls.len() == MAX_CALLS {
                calls.clear();
            }
            calls.insert(hash, losses);
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_third_loss_in_a_row_of_one_call_is_final() {
        let (losses, lost) = (Losses::default(), || Err::<(), _>(crate::link::unavailable("ended").into()));
        let is_final = |call| losses.judge(call, lost()) != lost();
        assert_eq!(["a", "b", "a", "b"].map(is_final), [false; 4]);
        assert_eq!(losses.judge("b", Ok(())), Ok(()));
        assert_eq!(["a", "b", "a"].map(is_final), [true, false, false]);
    }
}
