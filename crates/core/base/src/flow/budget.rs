//! The retry budget, which keeps resends from multiplying an overload.
//!
//! An attempt normally gets a part of its request's time, so that a stuck peer costs one resend and not the request. But
//! a timeout may only mean a long queue, which resends lengthen. So ten successes allow one resend, and while the budget
//! is spent, an attempt gets all the time that is left. A resend on evidence of a failure is free.

use crate::clock::Instant;
use std::time::Duration;

/// The successes that allow one resend.
const PRICE: i64 = 10;
/// The resends that a full budget allows.
const SAVED: i64 = 100;
/// The budget is full again after this long without a resend.
const DEBT_FOR: Duration = Duration::from_secs(10);

/// Limits one sender's resends.
#[derive(Debug, Default)]
pub struct RetryBudget {
    /// The successes that are missing from a full budget.
    used: i64,
    spent_at: Option<Instant>,
}

impl RetryBudget {
    /// Records a success.
    pub fn earn(&mut self) {
        self.used = (self.used - 1).max(0);
    }

    /// Records a resend. Attempts that were already in flight can exceed the budget.
    pub fn spend(&mut self, now: Instant) {
        self.used = if self.is_recent(now) { self.used + PRICE } else { PRICE };
        self.spent_at = Some(now);
    }

    pub fn is_spent(&self, now: Instant) -> bool {
        self.used >= SAVED * PRICE && self.is_recent(now)
    }

    /// Whether even a full budget could not resend this many requests.
    pub fn cannot_cover(requests: usize) -> bool {
        requests > SAVED as usize
    }

    fn is_recent(&self, now: Instant) -> bool {
        self.spent_at.is_some_and(|at| now < at + DEBT_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn successes_and_time_pay_for_resends() {
        let (mut budget, now) = (RetryBudget::default(), Instant::now());
        (0..5_000).for_each(|_| budget.earn());
        (0..99).for_each(|_| budget.spend(now));
        assert!(!budget.is_spent(now));
        (0..3).for_each(|_| budget.spend(now));
        (0..20).for_each(|_| budget.earn());
        assert!(budget.is_spent(now) && !budget.is_spent(now + DEBT_FOR));
        budget.earn();
        assert!(!budget.is_spent(now));
    }
}
