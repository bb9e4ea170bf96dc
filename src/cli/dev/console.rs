//! Connects the web console to `dev`: its address, its commands, and the sample pipeline that it shows.

use super::command::DevCommand;
use crate::cli::local::Peers;
use crate::client::Client;
use crate::clock::{self, Instant};
use crate::error::{Error, Result};
use crate::stream::builtin::sample;
use keystead_api::dev::{Change, Process, Processes};
use keystead_net::{Listener, Network, TcpNetwork};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};

/// The same in every run if it is free, so that an open page and a bookmark keep working.
const ADDRESS: &str = "127.0.0.1:7400";
const ANY_PORT: &str = "127.0.0.1:0";
/// A launch is refused until every member has reported its version.
const LAUNCH_WITHIN: Duration = Duration::from_secs(30);
const LAUNCH_PAUSE: Duration = Duration::from_millis(100);

/// A command of the console, and where its outcome goes.
pub(super) type Clicked = (DevCommand, oneshot::Sender<Result<String>>);

/// Passes the console's commands to the loop that also executes typed ones.
pub(super) struct Control {
    pub(super) peers: Arc<Peers>,
    pub(super) commands: mpsc::Sender<Clicked>,
    pub(super) load: watch::Receiver<u32>,
}

#[async_trait::async_trait]
impl Processes for Control {
    fn list(&self) -> Vec<Process> {
        let peers = self.peers.all().into_iter();
        peers
            .map(|peer| Process {
                name: peer.name.clone(),
                http: peer.http().to_owned(),
                is_running: !peer.has_ended(),
            })
            .collect()
    }

    fn load(&self) -> u32 {
        *self.load.borrow()
    }

    async fn change(&self, change: Change) -> Result<String> {
        let command = match change {
            Change::Kill(name) => DevCommand::Kill(name),
            Change::Start(name) => DevCommand::Start(name),
            Change::Add => DevCommand::Add,
            Change::Load(rate) => DevCommand::Load(rate),
        };
        let (done, outcome) = oneshot::channel();
        // If the loop has ended, `done` is dropped, which is reported below.
        drop(self.commands.send((command, done)).await);
        outcome.await.unwrap_or_else(|_| Err(Error::internal("`keystead dev` is stopping")))
    }
}

/// Listens on a chosen port, or else on the console's usual address or any.
pub(super) async fn listen(port: Option<u16>) -> Result<Box<dyn Listener>> {
    let listener = match port {
        Some(port) => TcpNetwork.listen(&format!("127.0.0.1:{port}")).await,
        None => match TcpNetwork.listen(ADDRESS).await {
            Err(_) => TcpNetwork.listen(ANY_PORT).await,
            usual => usual,
        },
    };
    listener.map_err(|error| Error::cannot_listen("TCP", &error).at("console"))
}

/// Launches the sample pipeline, and describes the outcome.
pub(super) async fn launch_sample(client: &Client) -> String {
    let deadline = Instant::now() + LAUNCH_WITHIN;
    loop {
        match client.pipelines().launch(sample::KIND, &()).await {
            Ok(running) => return format!("the pipeline {} is running", running.name()),
            Err(error) if Instant::now() >= deadline => return format!("no sample pipeline: {}", error.brief()),
            Err(_) => clock::sleep(LAUNCH_PAUSE).await,
        }
    }
}
