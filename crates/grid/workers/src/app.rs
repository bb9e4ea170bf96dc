//! An app on this peer: its workers, counts and output.

use crate::link::Link;
use crate::losses::Losses;
use crate::tasks::UsedMaps;
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result};
use keystead_wire::report::WorkerInfo;
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

const MAX_WORKERS: usize = 64;
const LOG_LINES: usize = 200;
/// Longer than a job waits between two attempts.
pub(crate) const MISS_REPORTED_FOR: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(crate) struct LocalApp {
    state: Mutex<State>,
    pub(crate) used_maps: UsedMaps,
    pub(crate) losses: Losses,
}

#[derive(Default)]
struct State {
    links: Vec<Arc<Link>>,
    /// A deployed version that does not run, and why.
    problem: Option<(u32, String)>,
    /// What a call last found no worker for, since a worker last connected.
    missed: Option<(String, Instant)>,
    counts: WorkerInfo,
    log: VecDeque<String>,
}

impl LocalApp {
    /// Adds a worker that a user runs.
    pub(crate) fn add(&self, link: Arc<Link>) -> Result<()> {
        let State { links, missed, .. } = &mut *self.state.lock();
        *missed = None;
        links.retain(|link| link.open_calls().is_some());
        if links.len() >= MAX_WORKERS {
            return Err(Error::new(Code::Overloaded, format!("the app has {MAX_WORKERS} workers on this peer")));
        }
        links.push(link);
        Ok(())
    }

    /// Sends all further calls to a deployed worker.
    pub(crate) fn switch_to(&self, link: Arc<Link>) {
        let mut state = self.state.lock();
        (state.links, state.problem, state.missed) = (vec![link], None, None);
    }

    /// The least busy worker of the highest version that can take a call.
    pub(crate) fn worker_for(&self, is_able: impl Fn(&Link) -> bool) -> Option<Arc<Link>> {
        let state = self.state.lock();
        let able = state.links.iter().filter(|link| is_able(link));
        let ranked = able.filter_map(|link| Some(((Reverse(link.version), link.open_calls()?), link)));
        ranked.min_by_key(|(rank, _)| *rank).map(|(_, link)| link.clone())
    }

    pub(crate) fn note_miss(&self, what: String) {
        self.state.lock().missed = Some((what, Instant::now()));
    }

    pub(crate) fn count_call(&self, took: Duration, has_failed: bool) {
        let counts = &mut self.state.lock().counts;
        counts.calls += 1;
        counts.failures += u64::from(has_failed);
        counts.call_micros += took.as_micros() as u64;
    }

    pub(crate) fn note_failure(&self, version: u32, why: String) {
        self.log(format!("keystead: version {version}: {why}"));
        let mut state = self.state.lock();
        state.counts.restarts += 1;
        state.problem = Some((version, why));
    }

    pub(crate) fn log(&self, line: String) {
        let log = &mut self.state.lock().log;
        if log.len() == LOG_LINES {
            log.pop_front();
        }
        log.push_back(line);
    }

    pub(crate) fn output(&self) -> Vec<String> {
        self.state.lock().log.iter().cloned().collect()
    }

    /// Its counts, the version that serves, and why the `wanted` one does not.
    pub(crate) fn info(&self, wanted: u32) -> WorkerInfo {
        let state = self.state.lock();
        let version = state.links.iter().filter(|link| link.open_calls().is_some()).map(|link| link.version).max();
        let problem = state.problem.clone().filter(|(of, _)| *of == wanted).map(|(_, why)| why);
        let is_started = version.is_some_and(|version| wanted == 0 || version == wanted);
        let missed = state.missed.as_ref().filter(|(_, at)| is_started && at.elapsed() < MISS_REPORTED_FOR);
        let problem = problem.or(missed.map(|(what, _)| format!("no connected worker has {what}"))).unwrap_or_default();
        WorkerInfo { version, problem, ..state.counts.clone() }
    }
}
