//! An iteration beside the pipeline under test: every superstep gets each message of the previous one once.
//!
//! What a key sends depends on the peer that computes it, so a mix of two attempts at a superstep does not add up.

use super::{CALM_UNTIL, Run};
use crate::machine::Life;
use keystead::client::{Client, RunningPipeline};
use keystead::clock::{sleep, timeout};
use keystead::graph::{Iterate, Iteration, Limit, Superstep};
use keystead::stream::{Error, Generator, Pipeline, PipelineState, Result, ToMap};
use std::time::Duration;

pub(super) const NAME: &str = "relay";
const CHECK: &str = "supersteps are exact";
const KEYS: u64 = 12;
const SUPERSTEPS: u32 = 40;
/// In every eighth superstep, so that a block's messages take several steps.
const BALLAST: usize = 12 << 10;
const ENDS_WITHIN: Duration = Duration::from_secs(20);

pub(super) fn is_in(run: &Run) -> bool {
    run.workload.seed % 4 == 1
}

struct Relay {
    token: u64,
}

impl Iteration<u64> for Relay {
    /// The supersteps so far, and the token of the last.
    type State = (u32, u64);
    type Message = (u32, u64, String);
    /// The keys, and the tokens that they have received and had sent.
    type Total = (u64, u64, u64);

    fn step(
        &self,
        state: &mut Option<(u32, u64)>,
        messages: Vec<Self::Message>,
        cx: &mut Superstep<u64, Self::Message, Self::Total>,
    ) -> Result<()> {
        let (number, key, total, (done, sent)) = (cx.number(), *cx.key(), *cx.total(), state.unwrap_or_default());
        let numbers = Vec::from_iter(messages.iter().map(|(number, ..)| number + 1));
        if done != number || number > 0 && (numbers != [number; 2] || total.0 != KEYS || total.1 != total.2) {
            return Err(Error::failed(format!("it has {state:?}, messages for {numbers:?} and the total {total:?}")));
        }
        let ballast = "x".repeat(if number % 8 == 7 { BALLAST } else { 0 });
        [1, 5].iter().for_each(|step| cx.send(&((key + step) % KEYS), (number, self.token, ballast.clone())));
        cx.add((1, messages.iter().map(|(_, token, _)| token).sum(), 2 * sent));
        *state = Some((number + 1, self.token));
        Ok(())
    }
}

pub(super) fn define(pipeline: &Pipeline, host: &str) {
    let states = pipeline.source("keys", Generator::new(Some(KEYS), |key| (key, (0, 0))));
    let relay = Relay { token: host.bytes().map(u64::from).sum() };
    let done = states.iterate(NAME, Limit::StopAfter(SUPERSTEPS).blocks(5), relay);
    done.map(|(key, (done, _))| (key, done)).sink("done", ToMap::new(NAME));
}

async fn launched(life: &Life, client: &Client) -> RunningPipeline {
    loop {
        match client.pipelines().launch(NAME, &()).await {
            Ok(pipeline) => return pipeline,
            Err(error) => crate::event!(&life.name, "launch of {NAME}: {error}"),
        }
        sleep(Duration::from_millis(50)).await;
    }
}

/// Launches it just before the first fault.
pub(super) async fn start(life: &Life, run: &Run) {
    let (client, _) = run.launch(life).await;
    sleep(CALM_UNTIL.saturating_sub(crate::trace::now())).await;
    launched(life, &client).await;
}

pub(super) async fn judge(life: &Life, run: &Run, client: &Client) {
    let ended = async {
        let pipeline = launched(life, client).await;
        loop {
            let report = run.insist(life, "show", async || pipeline.show().await).await;
            if report.info.state != PipelineState::Running && report.missing_partitions.is_empty() {
                return report;
            }
            sleep(Duration::from_millis(100)).await;
        }
    };
    let Ok(report) = timeout(ENDS_WITHIN, ended).await else { return run.violation(CHECK, "it does not end".into()) };
    let supersteps: u64 = report.stages.iter().filter_map(|stage| stage.counters.get("supersteps")).sum();
    let results = report.stages.iter().find(|stage| stage.uid == "done").map(|stage| stage.events_in);
    if (&report.info.error, supersteps, results) != (&None, SUPERSTEPS.into(), Some(KEYS)) {
        run.violation(CHECK, format!("{supersteps} supersteps, {results:?} results, {:?}", report.info.error));
    }
}
