//! `start`: loads the configuration and runs a peer until it receives a shutdown signal.

mod allowlist;
mod container;
mod telemetry;
mod tls;

pub(crate) use telemetry::fatal_line;

use crate::cli::args::StartArgs;
use crate::cli::local::exit_with_parent;
use crate::cli::render::output;
use crate::cli::signals::Signals;
use crate::clock::{self, Instant, SystemThreads};
use crate::config::{Backend, Listeners, NodeConfig, Options, Setting, Settings, gather_listeners, gather_log_limit};
use crate::error::{Code, Error, Result};
use crate::grid::Grid;
use keystead_net::TcpFrom;
use keystead_node::{Ended, GridService, Ports};
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use telemetry::Telemetry;

/// What the arguments, the variables and the file give together.
pub(crate) struct Configuration {
    pub(crate) config: NodeConfig,
    no_data: bool,
    log_limit: Option<u64>,
    listeners: Listeners,
    savepoint_dir: Option<String>,
    settings: Settings,
    /// The partition count, if any of them names one.
    partitions: Option<u32>,
    /// Whether all of them are silent about the memory limit.
    takes_default_limit: bool,
}

/// Gathers and checks the configuration.
pub(crate) fn configuration(args: &StartArgs, variable: &dyn Fn(&str) -> Option<String>) -> Result<Configuration> {
    let options = Options {
        name: args.name.clone(),
        listen: args.listen.clone(),
        advertise: args.advertise.clone(),
        http: args.http.clone(),
        seeds: args.seeds.clone(),
        data: args.data.clone(),
        partitions: args.partitions,
        replicas: args.replicas,
        backend: args.backend,
        memory_limit: args.memory_limit.clone(),
        zone: args.zone.clone(),
        weight: args.weight,
        // An absent flag must not override the other sources.
        insecure: args.insecure.then_some(true),
        limits: None,
    };
    let (options, file) = options.gather_with_text(args.config.clone(), variable)?;
    let (partitions, takes_default_limit) = (options.partitions, options.memory_limit.is_none());
    let settings = args.settings.0.clone().gather(&file, variable)?;
    let config = tls::node_config(options, &settings)?;
    let log_limit = gather_log_limit(args.log_limit.clone(), &file, variable)?;
    let listeners = gather_listeners(args.listeners(), &file, variable)?;
    let savepoint_dir = crate::config::gather_savepoint_dir(&file, variable)?;
    let no_data = args.no_data || crate::config::gather_no_data(&file, variable)?;
    Ok(Configuration {
        config,
        no_data,
        log_limit,
        listeners,
        savepoint_dir,
        settings,
        partitions,
        takes_default_limit,
    })
}

/// Runs a peer.
pub(crate) async fn run(args: &StartArgs) -> Result<()> {
    let variable = |name: &str| std::env::var(name).ok();
    telemetry::choose_format(&args.settings.0, &variable);
    let configuration = configuration(args, &variable)?;
    let telemetry = Telemetry::start(&configuration.settings, &variable)?;
    #[cfg(feature = "failpoints")]
    keystead_base::failpoint::arm_from_environment()?;
    if args.exit_with_parent {
        exit_with_parent(&SystemThreads);
    }
    let outcome = serve(configuration, args.connect_from, &telemetry).await;
    telemetry.shutdown().await;
    outcome
}

/// How long a starting peer waits before it reports why it is not ready.
const REPORT_AFTER: Duration = Duration::from_secs(10);

/// How often a newly started peer checks for under-replicated partitions.
const REPORT_EVERY: Duration = Duration::from_millis(500);

/// Starts the peer and runs it until a signal, or until it fails.
async fn serve(configuration: Configuration, from: Option<IpAddr>, telemetry: &Telemetry) -> Result<()> {
    let Configuration { mut config, no_data, log_limit, listeners, savepoint_dir, settings, partitions, .. } =
        configuration;
    let allowed = allowlist::allowlist(&config, &settings, savepoint_dir.as_deref())?;
    allowed.install().map_err(allowlist::invalid("allow_files"))?;
    // The memory backend can move nothing to disk, so all that a limit does there is to refuse writes.
    if configuration.takes_default_limit && config.backend != Backend::Memory {
        // The start reports a directory that cannot be written.
        let data = (!no_data).then_some(config.data.as_path());
        config.memory_limit = container::default_limit(Path::new("/sys/fs/cgroup"), data).unwrap_or_default();
        if let Some(bytes) = config.memory_limit {
            tracing::info!(mib = bytes >> 20, "the memory limit is a share of the container's; see --memory-limit");
        }
    }
    match config.memory_limit {
        Some(bytes) => keystead_util::PROCESS_MEMORY.set_limit(bytes),
        None => container::forget_default(&config.data),
    }
    let mut ports = Ports::with_backend(config.backend, config.memory_limit);
    if let Some(from) = from {
        ports.network = Arc::new(TcpFrom(from));
    }
    let mut builder = Grid::builder().config(config.clone()).name(&config.name).ports(ports);
    if let Some(count) = partitions {
        builder = builder.partitions(count);
    }
    if no_data {
        builder = builder.no_data();
    }
    if let Some(url) = savepoint_dir {
        builder = builder.savepoint_dir(url);
    }
    if let Some(bytes) = log_limit {
        builder = builder.log_limit(bytes);
    }
    for (protocol, address) in &listeners {
        builder = builder.listener(*protocol, address);
    }
    if let Some(file) = settings.get(crate::config::Setting::AuditLog) {
        builder = builder.audit_log(file);
    }
    if let Some(program) = settings.get(Setting::WorkerPython) {
        builder = builder.worker_python(program);
    }
    if let Some(size) = settings.get(Setting::WorkerMemory) {
        let invalid = |what| Error::new(Code::InvalidConfig, what).at("option worker_memory");
        builder = builder.worker_memory(crate::config::parse_size(size).map_err(invalid)?);
    }
    builder = builder.http_hosts(settings.list(Setting::HttpHosts));
    let builder = tls::configure(builder, &settings)?;
    let grid = builder.start().await?;
    telemetry.observe(&grid, &config);
    let scheme = if grid.node().acceptor().requires_tls() { "https" } else { "http" };
    let http = grid.http_address().map_or_else(String::new, |http| format!(", {scheme}://{http}"));
    let others = grid.listeners().iter().map(|(protocol, address)| format!(", {}://{address}", protocol.option()));
    let others: String = others.collect();
    let address = match &config.advertise {
        Some(advertised) => format!("{}, reached at {advertised}", config.listen),
        None => grid.address().to_owned(),
    };
    let data = if no_data { "without data".to_owned() } else { format!("data in {}", config.data.display()) };
    announce(&format!("{} listens on {address}{others}{http}, {data}", config.name));
    let mut stop = Signals::new()?;
    tokio::select! {
        biased;
        _ = stop.wait() => {}
        ended = grid.ended() => return failed(ended),
        () = report_ready(&grid, &config.name, partitions) => {
            tokio::select! {
                biased;
                _ = stop.wait() => {}
                ended = grid.ended() => return failed(ended),
            }
        }
    }
    announce(&format!("{} hands its leaderships over and stops", config.name));
    grid.shutdown().await;
    Ok(())
}

/// Prints a status line. A peer keeps serving when its output is closed.
fn announce(text: &str) {
    drop(output::line(&mut std::io::stdout(), &telemetry::status_line(text)));
}

/// Says so if a partition count was given and the grid has another.
fn partition_count_warning(given: Option<u32>, has: usize) -> Option<String> {
    let given = given.filter(|given| *given as usize != has)?;
    Some(format!(
        "the grid keeps the {has} partitions that it has, and not {given}; `keystead repartition` changes the count"
    ))
}

async fn report_ready(grid: &Grid, name: &str, partitions: Option<u32>) {
    while let Err(error) = grid.wait_ready(REPORT_AFTER).await {
        tracing::info!("{name} is not ready yet: {}", error.what);
    }
    announce(&format!("{name} is ready"));
    let has = grid.node().partitions().await.map_or(0, |partitions| partitions.len());
    if let Some(why) = partition_count_warning(partitions, has).filter(|_| has > 0) {
        announce(&format!("{name}: {why}"));
    }
    // A newly started peer may not have discovered all the others yet.
    let until = Instant::now() + REPORT_AFTER;
    loop {
        let partitions = grid.node().partitions().await.unwrap_or_default();
        let short = partitions.iter().filter(|partition| partition.under_replicated > 0).count();
        if !partitions.is_empty() && short == 0 {
            return;
        }
        if Instant::now() >= until {
            let of = partitions.len();
            announce(&format!(
                "{name}: {short} of {of} partitions lack replicas: peers are missing or unreachable; see `keystead \
                 members`"
            ));
            return;
        }
        clock::sleep(REPORT_EVERY).await;
    }
}

fn failed(ended: Ended) -> Result<()> {
    match ended {
        Ended::Failed(error) => Err(error),
        Ended::Stopped => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_different_partition_count_causes_a_warning() {
        assert!(
            partition_count_warning(Some(8), 4)
                .is_some_and(|why| why.contains("the 4 partitions") && why.contains("not 8"))
        );
        assert_eq!(partition_count_warning(Some(8), 8), None);
        assert!(partition_count_warning(Some(NodeConfig::default().partitions), 8).is_some());
        assert_eq!(partition_count_warning(None, 8), None, "the default is not an explicit setting");
    }
}
