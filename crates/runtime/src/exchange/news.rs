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
