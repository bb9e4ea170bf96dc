//! On complete peers: a partition is offered five times the increments that it can serve. The seed selects the caller
//! and how many keys they share, since the Rust client keeps the writes to a slot in order.
//!
//! Must hold: it completes 0.8 of its peak, nine in ten failures are quick, nearly all are definite, no refused write
//! counts, and leaders stay.

use super::peers::{MAP, NAMES, Peers, Setting, direct_on};
use super::progress::{LASTING, SETTING, SETTLING, patient_client, text};
use crate::checks::Violation;
use crate::nemesis::Fault;
use futures::future::join_all;
use grid_proto::keystead::v1::IncrementRequest;
use grid_proto::keystead::v1::kv_client::KvClient;
use keystead::client::Client;
use keystead::clock::{Instant, sleep, spawn};
use keystead::error::{Code, Error};
use keystead_net::grpc::{GrpcConfig, channel};
use keystead_wire::error_from_status;
use std::sync::Arc;
use std::time::Duration;
use tonic::transport::Channel;

/// Simulated peers compute in no time, so one sync for each write sets the limit. With several batches in flight it
/// would vary by a third, depending on whether they happen to share their syncs.
const DISK_LAG: Duration = Duration::from_millis(10);
/// The number of keys, and whether plain gRPC calls to a follower take the place of the Rust client.
const VARIANTS: [(u32, bool); 5] = [(50, false), (50, true), (1, false), (5_000, false), (500, false)];
const PEAK_FOR: Duration = Duration::from_secs(4);
const OVERLOAD_FOR: Duration = Duration::from_secs(20);
const QUICK: Duration = Duration::from_secs(1);

/// How one increment ended.
struct Outcome {
    began: Instant,
    ended: Instant,
    error: Option<Error>,
}

#[derive(Clone)]
enum Caller {
    Client(Client),
    /// Enough connections for all calls that can be outstanding.
    Grpc(Arc<[KvClient<Channel>]>),
}

impl Caller {
    async fn grpc(peers: &Peers, at: usize) -> Result<Self, Error> {
        let (config, mut connections) = (GrpcConfig { keepalive: None, ..GrpcConfig::default() }, Vec::new());
        for _ in 0..8 {
            let network = Arc::new(peers.life.network.clone());
            connections.push(KvClient::new(channel(network, &peers.endpoints[at], &config).await?));
        }
        Ok(Caller::Grpc(connections.into()))
    }

    async fn increment(self, number: u32, key: String) -> Result<(), Error> {
        match self {
            Caller::Client(client) => client.increment(MAP, key, 1).await.map(drop),
            Caller::Grpc(connections) => {
                let request = IncrementRequest { options: None, map: MAP.to_owned(), key: key.into(), delta: 1 };
                let mut connection = connections[number as usize % connections.len()].clone();
                connection.increment(request).await.map(drop).map_err(|status| error_from_status(&status))
            }
        }
    }
}

/// The increments a second that 32 callers complete.
async fn measure_peak(client: &Client) -> Result<f64, Error> {
    let began = Instant::now();
    let call = async |caller: u32| {
        let mut count = 0u32;
        while began.elapsed() < PEAK_FOR {
            client.increment(MAP, format!("peak{caller}"), 1).await?;
            count += 1;
        }
        Ok(count)
    };
    let count = join_all((0..32).map(call)).await.into_iter().sum::<Result<u32, Error>>()?;
    Ok(f64::from(count) / began.elapsed().as_secs_f64())
}

/// Starts increments at this rate, whatever becomes of the earlier ones.
async fn offer(caller: Caller, rate: f64, keys: u32) -> Result<Vec<Outcome>, String> {
    let (start, mut calls) = (Instant::now(), Vec::new());
    while start.elapsed() < OVERLOAD_FOR {
        for number in calls.len() as u32..(start.elapsed().as_secs_f64() * rate) as u32 {
            let (caller, began) = (caller.clone(), Instant::now());
            calls.push(spawn(async move {
                let error = caller.increment(number, (number % keys).to_string()).await.err();
                Outcome { began, ended: Instant::now(), error }
            }));
        }
        sleep(Duration::from_millis(10)).await;
    }
    join_all(calls).await.into_iter().collect::<Result<_, _>>().map_err(|error| error.to_string())
}

async fn sum_of(client: &Client, keys: u32) -> Result<usize, Error> {
    let mut sum = 0;
    for entry in join_all((0..keys).map(|key| client.get(MAP, key.to_string()))).await {
        sum += entry?.and_then(|entry| entry.value.data.first_chunk().copied()).map_or(0, i64::from_le_bytes);
    }
    Ok(sum as usize)
}

pub(super) fn scenario(seed: u64) -> Vec<Violation> {
    direct_on(Setting { is_serial: true, ..SETTING }, seed, async move |peers| {
        peers.leader(&peers.connect(&[0, 1, 2]).await).await?;
        let client = patient_client(&peers, &peers.endpoints).await?;
        sleep(SETTLING).await;
        (0..NAMES.len()).for_each(|at| peers.strike(Fault::SlowDisk(at, DISK_LAG), LASTING));
        sleep(QUICK).await;
        let peak = measure_peak(&client).await.map_err(text)?;
        let (keys, is_forwarded) = VARIANTS[seed as usize % VARIANTS.len()];
        let caller = match is_forwarded {
            true => Caller::grpc(&peers, (peers.leader(&client).await? + 1) % NAMES.len()).await.map_err(text)?,
            false => Caller::Client(client.clone()),
        };
        let (end, leaderships) = (Instant::now() + OVERLOAD_FOR, peers.leaders.leaderships());
        let outcomes = offer(caller, peak * 5.0, keys).await?;
        let count = |holds: &dyn Fn(&Outcome) -> bool| outcomes.iter().filter(|outcome| holds(outcome)).count();
        let share = count(&|it| it.error.is_none() && it.ended <= end) as f64 / OVERLOAD_FOR.as_secs_f64() / peak;
        let failed = count(&|it| it.error.is_some());
        let slow = count(&|it| it.error.is_some() && it.ended > it.began + QUICK);
        let unsure = count(&|it| it.error.as_ref().is_some_and(|error| error.code == Code::OutcomeUnknown));
        let (done, sum) = (outcomes.len() - failed, sum_of(&client, keys).await.map_err(text)?);
        let summary = format!(
            "{share:.2} of a peak of {peak:.0}/s on {keys} keys; {done} done, {failed} failed, {slow} of them slowly, \
             {unsure} unknown; the sum is {sum}"
        );
        crate::event!("director", "{summary}");
        let broken = [
            (!(done..=done + unsure).contains(&sum), "the sum is wrong"),
            (peers.leaders.leaderships() != leaderships, "a leader has changed"),
            (share < 0.8, "too little was completed"),
            (slow * 10 > failed, "too many failures were slow"),
            (unsure * 50 > failed, "too many outcomes are unknown"),
        ];
        broken.iter().find(|(is_broken, _)| *is_broken).map_or(Ok(()), |(_, what)| Err(format!("{what}: {summary}")))
    })
}
