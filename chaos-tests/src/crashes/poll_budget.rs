//! Timeouts counted in polls instead of elapsed time, so that an overloaded or suspended machine does not make them
//! expire.

use keystead::clock;
use std::time::Duration;

/// The number of polls remaining.
pub(super) struct PollBudget {
    left: u64,
    between: Duration,
}

impl PollBudget {
    /// Allows as many polls as fit into `time`.
    pub(super) fn of(time: Duration, between: Duration) -> PollBudget {
        PollBudget { left: (time.as_millis() / between.as_millis().max(1)) as u64, between }
    }

    /// Sleeps until the next poll; `false` if none remain.
    pub(super) async fn next(&mut self) -> bool {
        if self.left == 0 {
            return false;
        }
        self.left -= 1;
        clock::sleep(self.between).await;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn it_expires_after_its_number_of_polls() {
        let mut polls = PollBudget::of(Duration::from_millis(4), Duration::from_millis(1));
        let mut looks = 0;
        while polls.next().await {
            looks += 1;
        }
        assert_eq!(looks, 4);
    }
}
