//! Tells a pipeline's hub when it has something to report, so that an idle pipeline costs almost nothing.

use keystead_base::clock::{self, Instant};
use std::time::Duration;
use tokio::sync::Notify;

#[derive(Default)]
pub(crate) struct News {
    changed: Notify,
    progressed: Notify,
}

impl News {
    /// A report or watermark may have changed. One that follows the clock always does, so this is not urgent.
    pub fn note_change(&self) {
        self.changed.notify_one();
    }

    /// Something was committed or delivered.
    pub fn note_progress(&self) {
        self.progressed.notify_one();
    }

    /// Waits for progress but at least `soon`, or for a change but at least `later`, or until the deadline.
    pub(super) async fn wait(&self, (soon, later): (Duration, Duration), deadline: Instant) {
        let began = Instant::now();
        tokio::select! {
            biased;
            () = after(began + soon, &self.progressed) => {}
            () = after(began + later, &self.changed) => {}
            () = clock::sleep_until(deadline) => {}
        }
    }
}

async fn after(earliest: Instant, news: &Notify) {
    news.notified().await;
    if Instant::now() < earliest {
        clock::sleep_until(earliest).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_hub_sleeps_until_there_is_news() {
        let (news, second) = (News::default(), Duration::from_secs(1));
        for (has_changed, has_progressed, simulated) in [(true, false, 5), (true, true, 1), (false, false, 60)] {
            has_changed.then(|| news.note_change());
            has_progressed.then(|| news.note_progress());
            let began = Instant::now();
            news.wait((second, 5 * second), began + 60 * second).await;
            assert_eq!(began.elapsed().as_secs(), simulated);
        }
    }
}
