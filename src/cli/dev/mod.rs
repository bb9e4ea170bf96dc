//! `dev`: a local grid of three peers, with a live table, the web console, and commands to kill and add peers.
//!
//! Commands (`kill 2`, `add`, ...) come from standard input and from the console. On a terminal, the peer table and the
//! ring are redrawn twice a second. Otherwise the output is one table per change, or one JSON object per sample. All
//! processes and directories are cleaned up on exit.

mod command;
mod console;
#[cfg(test)]
mod fuzz;
mod load;
mod sample;
mod view;

use super::args::DevArgs;
use super::local::Peers;
use super::render::output::{json, line, print};
use super::render::paint::{Paint, height_of_stdout};
use super::render::pipe::Pipe;
use super::signals::Signals;
use crate::client::{Client, ClientConfig};
use crate::clock::{self, SystemThreads, ThreadKind, Threads};
use crate::config::Protocol;
use crate::error::{Code, Error, Result};
use command::DevCommand;
use load::Load;
use sample::{Sample, Sampler};
use std::collections::VecDeque;
use std::io::{BufRead, IsTerminal, Write};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// Interval between samples.
const PERIOD: Duration = Duration::from_millis(500);
/// Number of recent events kept on the screen.
const MAX_EVENTS: usize = 10;
/// Number of buffered input lines, and of buffered commands of the console.
const TYPED: usize = 16;

/// Runs until `quit`, the end of the input, a closed output, or a signal.
///
/// # Errors
/// What keeps the peers from starting.
pub(super) async fn dev(args: &DevArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let mut signals = Signals::new()?;
    let listener = console::listen(args.port).await?;
    let url = format!("http://{}", listener.local_addr());
    let protocols = Protocol::ALL.into_iter().filter(|protocol| protocol.is_built()).collect();
    let peers = Arc::new(Peers::serving(protocols, args.port.map(|port| port + 1))?);
    let (commands, clicked) = mpsc::channel(TYPED);
    let (rate, load) = watch::channel(args.load);
    let control = console::Control { peers: peers.clone(), commands, load };
    let pipe = Pipe::default();
    let out = &mut pipe.writer(out);
    let ran = tokio::select! {
        biased;
        _ = signals.wait() => Ok(()),
        ran = pipe.while_open(run(args, &peers, &url, clicked, rate, out)) => ran,
        never = keystead_api::dev::serve(listener, Box::new(control)) => match never {},
    };
    peers.stop();
    ran
}

/// What is on the screen besides the table.
struct Screen {
    live: bool,
    as_json: bool,
    paint: Paint,
    events: VecDeque<String>,
    shown: Option<String>,
}

async fn run(
    args: &DevArgs,
    peers: &Peers,
    console: &str,
    mut clicked: mpsc::Receiver<console::Clicked>,
    rate: watch::Sender<u32>,
    out: &mut (dyn Write + Send),
) -> Result<()> {
    let live = !args.json && std::io::stdout().is_terminal();
    if !args.json {
        line(out, "starting three peers ...")?;
    }
    peers.wait_ready().await?;
    let client = Client::connect(peers.addresses(), ClientConfig::default()).await?;
    let mut load = Load::new(client.clone(), rate);
    let mut screen =
        Screen { live, as_json: args.json, paint: Paint::for_stdout(), events: VecDeque::new(), shown: None };
    screen.push_event(&console::launch_sample(&client).await);
    if !live {
        screen.push_event(&format!("console: {console}"));
    }
    screen.push_event(&format!("try: keystead put orders 42 open --endpoint {}", peers.addresses()[0]));
    for (protocol, address) in peers.all().iter().take(1).flat_map(|peer| &peer.listeners) {
        screen.push_event(&match protocol {
            Protocol::Postgres => format!("or: psql postgres://{address}"),
            Protocol::Redis => format!("or: redis-cli -u redis://{address}"),
        });
    }
    let mut typed = typed_lines();
    let mut sampler = Sampler::new(client);
    let mut tick = clock::interval(PERIOD);
    if live {
        print(out, view::CLEAR.as_bytes())?;
    }
    loop {
        tokio::select! {
            biased;
            text = typed.recv() => {
                let Some(text) = text else { return Ok(()) };
                if live {
                    // The typed line has moved the cursor, so redraw the whole screen.
                    print(out, view::CLEAR.as_bytes())?;
                }
                match DevCommand::parse(&text) {
                    Ok(Some(DevCommand::Quit)) => return Ok(()),
                    Ok(Some(command)) => screen.push_outcome(&execute(&command, peers, &mut load)),
                    Ok(None) => {}
                    Err(what) => screen.push_event(&what),
                }
            }
            Some((command, done)) = clicked.recv() => {
                let outcome = execute(&command, peers, &mut load);
                screen.push_outcome(&outcome);
                // The browser may have gone.
                drop(done.send(outcome));
            }
            _ = tick.tick() => {}
        }
        let sample = Sample { console: console.to_owned(), ..sampler.sample(peers, load.rate()).await };
        screen.show(sample, out)?;
    }
}

/// Executes a command and returns a message that describes the result.
///
/// # Errors
/// `ConditionFailed` if the named peer is not in the state that the command needs.
fn execute(command: &DevCommand, peers: &Peers, load: &mut Load) -> Result<String> {
    let refused = |what: String| Error::new(Code::ConditionFailed, what).remedy("see the list of peers");
    Ok(match command {
        DevCommand::Kill(name) if peers.kill(name) => format!("{name} killed"),
        DevCommand::Kill(name) => return Err(refused(format!("{name} does not run"))),
        DevCommand::Start(name) if peers.start_again(name)? => format!("{name} started again, with its data"),
        DevCommand::Start(name) => return Err(refused(format!("{name} runs already, or was never added"))),
        DevCommand::Add => format!("{} added; it joins", peers.add()?),
        DevCommand::Load(rate) => {
            load.set(*rate);
            format!("{rate} writes and reads a second from now on")
        }
        DevCommand::Help => command::HELP.to_owned(),
        DevCommand::Quit => String::new(),
    })
}

impl Screen {
    fn push_event(&mut self, what: &str) {
        self.events.push_back(what.to_owned());
        while self.events.len() > MAX_EVENTS {
            self.events.pop_front();
        }
    }

    fn push_outcome(&mut self, outcome: &Result<String>) {
        match outcome {
            Ok(what) | Err(Error { code: Code::ConditionFailed, what, .. }) => self.push_event(what),
            Err(error) => self.push_event(&error.to_string()),
        }
    }

    fn show(&mut self, sample: Sample, out: &mut (dyn Write + Send)) -> Result<()> {
        for what in &sample.changes {
            self.push_event(what);
        }
        if self.as_json {
            let mut fields = serde_json::to_value(&sample).map_err(|error| Error::internal(error.to_string()))?;
            fields["happenings"] = std::mem::take(&mut self.events).into_iter().collect();
            return json(out, &fields);
        }
        if self.live {
            let events: Vec<&str> = self.events.iter().map(String::as_str).collect();
            let screen = view::screen(&sample, &events, self.paint, height_of_stdout());
            return print(out, screen.as_bytes());
        }
        // Rates change constantly, so without a terminal print a new table only if the peers' state changes.
        let state_summary = view::state_summary(&sample);
        for what in self.events.drain(..) {
            line(out, &what)?;
        }
        if self.shown.as_ref() != Some(&state_summary) {
            print(out, view::table(&sample).as_bytes())?;
            self.shown = Some(state_summary);
        }
        Ok(())
    }
}

/// Reads lines from standard input on a dedicated thread, because reading blocks.
fn typed_lines() -> mpsc::Receiver<String> {
    let (typed, lines) = mpsc::channel(TYPED);
    let read = move || {
        for text in std::io::stdin().lock().lines() {
            let Ok(text) = text else { return };
            if typed.blocking_send(text).is_err() {
                return;
            }
        }
    };
    SystemThreads.run(ThreadKind::Backend, Box::new(read));
    lines
}
