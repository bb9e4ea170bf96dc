//! `graph`: launches one algorithm as a pipeline, shows its progress, and prints its result or says where that is.

use super::follow::follow;
use super::run::{absolute, set_file_options};
use super::{Out, note, print_json, print_line, show};
use crate::cli::args::Connection;
use crate::cli::render::{escape, output, pipe};
use crate::cli::security::SecurityArgs;
use crate::cli::signals::Signals;
use crate::client::{Client, RunningPipeline};
use crate::error::{Code, Error, Result};
use crate::stream::PipelineReport;
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use keystead_files::FileOptions;
use keystead_graph::job::{self, Algorithm, Arguments, Id, Input, Options};
use serde_json::{Map, Value, json};
use std::hash::{BuildHasher, RandomState};
use std::path::PathBuf;

const INPUT: &str = "Edges";
const ALGORITHMS: &str = "Options of some algorithms";

#[derive(Debug, Args)]
#[command(after_help = "\
The peers read the files, so the paths must be the same on all of them. Progress goes to standard
error. Without --into the rows are printed with tabs between their columns, or as JSON lines.

Example:
  keystead graph pagerank --file links.csv --into ranks
  keystead graph connected-components --table payments --source card --target device --bipartite
  keystead graph shortest-paths --file roads.csv --weight km --start Oslo --undirected")]
pub(crate) struct GraphArgs {
    /// What to compute
    #[arg(value_parser = PossibleValuesParser::new(Algorithm::ALL.map(|(name, _)| name))
        .try_map(|name| Algorithm::named(&name).ok_or("no such algorithm")))]
    algorithm: Algorithm,
    /// Write the result to this new map, which SQL reads as a table. Ctrl-C then leaves the pipeline running
    #[arg(long, value_name = "MAP")]
    into: Option<String>,
    /// How many blocks the vertices are divided into, from 1 to 384 [default: 24]
    #[arg(long, value_name = "COUNT")]
    blocks: Option<u32>,
    #[command(flatten)]
    connection: Connection,
    /// CSV or JSON lines: a file, a directory or a quoted glob
    #[arg(long, value_name = "PATH", required_unless_present = "table", conflicts_with = "table", help_heading = INPUT)]
    file: Option<PathBuf>,
    /// A table of the grid, or a map of objects
    #[arg(long, visible_alias = "map", value_name = "NAME", help_heading = INPUT)]
    table: Option<String>,
    /// The column of the vertex that an edge leaves [default: source]
    #[arg(long, value_name = "COLUMN", help_heading = INPUT)]
    source: Option<String>,
    /// The column of the vertex that it leads to [default: target]
    #[arg(long, value_name = "COLUMN", help_heading = INPUT)]
    target: Option<String>,
    /// Follow each edge in both directions
    #[arg(long, help_heading = INPUT)]
    undirected: bool,
    /// Count parallel edges once
    #[arg(long, help_heading = INPUT)]
    distinct_edges: bool,
    /// The two columns name different things: put the column's name before each id
    #[arg(long, help_heading = INPUT)]
    bipartite: bool,
    /// All ids are integers, and are numbers in the result instead of text
    #[arg(long, help_heading = INPUT)]
    integers: bool,
    /// How to read the files, as for `pipeline run`; may be repeated
    #[arg(long = "option", value_name = "NAME=VALUE", conflicts_with = "table", help_heading = INPUT)]
    file_options: Vec<String>,
    /// shortest-paths: the vertex that they start at
    #[arg(long, value_name = "ID", allow_hyphen_values = true, help_heading = ALGORITHMS)]
    start: Option<String>,
    /// shortest-paths: the column of an edge's length [default: each is 1]
    #[arg(long, value_name = "COLUMN", help_heading = ALGORITHMS)]
    weight: Option<String>,
    /// pagerank: run exactly this many; label-propagation [default: 10]
    #[arg(long, value_name = "COUNT", help_heading = ALGORITHMS)]
    iterations: Option<u32>,
    /// connected-components, shortest-paths: fail after this many [default: 10000]
    #[arg(long, value_name = "COUNT", help_heading = ALGORITHMS)]
    max_iterations: Option<u32>,
    /// pagerank: the probability of following an edge [default: 0.85]
    #[arg(long, value_parser = finite, help_heading = ALGORITHMS)]
    damping: Option<f64>,
    /// pagerank: end when all scores together change by less [default: 0.000001]
    #[arg(long, value_parser = finite, help_heading = ALGORITHMS)]
    tolerance: Option<f64>,
}

/// JSON would turn any other number into `null`, which stands for the default.
fn finite(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|number: &f64| number.is_finite()).ok_or("not a finite number")
}

impl GraphArgs {
    fn arguments(&self) -> Result<Arguments> {
        let input = match &self.file {
            Some(path) => {
                let mut options = FileOptions::default();
                set_file_options(&mut options, &self.file_options, "`keystead pipeline run --help` lists the options")?;
                let is_url = path.to_string_lossy().contains("://");
                Input::Files {
                    path: if is_url { path.clone() } else { absolute(path)?.into() },
                    options: options.into(),
                }
            }
            None => Input::Map(self.table.clone().unwrap_or_default()),
        };
        let GraphArgs { undirected, distinct_edges, bipartite, iterations, max_iterations, damping, tolerance, .. } =
            *self;
        let options = Options {
            source: self.source.clone(),
            target: self.target.clone(),
            weight: self.weight.clone(),
            start: self.start.as_deref().map(Id::of),
            undirected,
            distinct_edges,
            bipartite,
            iterations,
            max_iterations,
            damping,
            tolerance,
            blocks: self.blocks,
        };
        Ok(Arguments {
            algorithm: self.algorithm,
            input,
            options,
            integers: self.integers,
            into: self.into.clone(),
            owner: None,
        })
    }
}

pub(crate) async fn graph(args: &GraphArgs, security: &SecurityArgs, out: Out<'_>) -> Result<()> {
    let (arguments, client) = (args.arguments()?, security.connect(&args.connection).await?);
    let result = match &args.into {
        Some(map) => store(&client, map, &arguments, args.connection.json, out).await,
        None => print(&client, &arguments, args.connection.json, out).await,
    };
    // The job sets the file source's option `columns` itself.
    result.map_err(|error| match error.remedy.contains("`columns`") {
        true => error.remedy("name the columns with --source, --target and --weight"),
        false if error.remedy.contains("pipeline resume") => {
            error.remedy("correct the input, and run the command again")
        }
        false => error,
    })
}

/// The job is named after its map, so the same command waits for one that was left running.
async fn store(client: &Client, map: &str, arguments: &Arguments, json: bool, out: Out<'_>) -> Result<()> {
    let (name, pipelines) = (format!("graph-{map:.90}"), client.pipelines());
    let earlier = pipelines.list().await?.into_iter().find(|info| info.name == name);
    let has_map = client.maps().await?.iter().any(|present| present.name == map);
    if earlier.as_ref().is_some_and(|info| info.kind == job::KIND) && !has_map {
        pipelines.get(&name).cancel().await?;
    } else if earlier.is_none() && has_map {
        let remedy = format!("choose another name, or run `keystead drop {map}` first");
        return Err(Error::new(Code::MapExists, format!("there is a map {map:?} already")).remedy(remedy));
    }
    let pipeline = client.pipelines().launch_as(&name, job::KIND, arguments).await?;
    let report = match follow(&pipeline, |_, _| false).await {
        Ok(report) => report,
        Err(error) => {
            // Part of a result would pass for the whole.
            if pipeline.info().await.is_ok_and(|info| info.error.is_some()) && pipeline.cancel().await.is_ok() {
                drop(client.drop_map(map).await);
            }
            return Err(error);
        }
    };
    pipeline.cancel().await?;
    let summary = summary(&report, arguments.algorithm);
    if json {
        return print_json(out, &output::with(json!({ "into": map }), summary));
    }
    describe(&summary).iter().try_for_each(|line| print_line(out, line))?;
    print_line(out, &format!("The result is the table {map}: keystead sql -e 'SELECT * FROM `{map}` LIMIT 10'"))
}

async fn print(client: &Client, arguments: &Arguments, json: bool, out: Out<'_>) -> Result<()> {
    let (name, mut signals) = (format!("graph-{:016x}", RandomState::new().hash_one(0)), Signals::new()?);
    let pipeline = client.pipelines().launch_as(&name, job::KIND, arguments).await?;
    let printed = tokio::select! {
        printed = print_rows(&pipeline, arguments.algorithm, json, out) => printed,
        () = pipe::output_closed() => Ok(()),
        signal = signals.wait() => Err(Error::new(Code::TaskCancelled, format!("the job was cancelled by {signal}")).remedy("")),
    };
    let cancelled = pipeline.cancel().await;
    printed.and(cancelled.map(drop))
}

async fn print_rows(pipeline: &RunningPipeline, algorithm: Algorithm, json: bool, out: Out<'_>) -> Result<()> {
    let has_rows =
        |report: &PipelineReport, _| report.stages.iter().any(|it| it.uid == job::RESULTS && it.state_bytes > 0);
    follow(pipeline, has_rows).await?;
    let names = Vec::from_iter(algorithm.columns().iter().map(|(name, _)| *name));
    if !json {
        output::print(out, format!("{}\n", names.join("\t")).as_bytes())?;
    }
    let mut rows = pipeline.subscribe::<Value>(job::RESULTS);
    let print_all = async {
        while let Some(outputs) = rows.next_outputs(usize::MAX).await? {
            let lines = outputs.iter().map(|output| match json {
                true => escape::json(&String::from_utf8_lossy(&output.json)) + "\n",
                false => line_of(&output.json, &names) + "\n",
            });
            output::print(out, lines.collect::<String>().as_bytes())?;
            rows.acknowledge().await?;
        }
        Ok(())
    };
    let ((), report) = futures::try_join!(print_all, pipeline.wait())?;
    describe(&summary(&report, algorithm)).iter().for_each(|line| note(line));
    Ok(())
}

/// Numbers keep their digits.
fn line_of(row: &[u8], names: &[&str]) -> String {
    let row: std::collections::BTreeMap<&str, &serde_json::value::RawValue> =
        serde_json::from_slice(row).unwrap_or_default();
    let cell = |name: &&str| match row.get(name).map(|cell| (serde_json::from_str::<Option<String>>(cell.get()), cell))
    {
        Some((Ok(text), _)) => escape::field(text.unwrap_or_default().as_bytes()),
        Some((Err(_), number)) => number.get().to_owned(),
        None => String::new(),
    };
    Vec::from_iter(names.iter().map(cell)).join("\t")
}

fn summary(report: &PipelineReport, algorithm: Algorithm) -> Map<String, Value> {
    let counter =
        |name: &str| report.stages.iter().filter_map(|stage| stage.counters.get(name)).copied().reduce(|a, b| a + b);
    let read = report.stages.iter().find(|stage| stage.uid == job::EDGES).map_or(0, |stage| stage.events_in);
    let skipped = counter(job::SKIPPED).unwrap_or(0);
    let figures = [
        ("edges", Some(read - skipped)),
        ("skipped", Some(skipped)),
        ("vertices", counter("vertices")),
        ("supersteps", counter("supersteps").or(Some(0))),
        ("triangles", counter("triangles")),
        ("took_ms", report.info.finished_ms.map(|end| end.saturating_sub(report.info.launched_ms))),
    ];
    let figures = figures.into_iter().filter_map(|(name, figure)| Some((name.to_owned(), figure?.into())));
    figures.chain([("algorithm".to_owned(), algorithm.name().into())]).collect()
}

fn describe(summary: &Map<String, Value>) -> Vec<String> {
    let figure = |name: &str| summary.get(name).and_then(Value::as_u64);
    let [edges, vertices, supersteps, took] =
        ["edges", "vertices", "supersteps", "took_ms"].map(|it| figure(it).unwrap_or(0));
    let mut lines =
        vec![format!("{vertices} vertices and {edges} edges, {supersteps} supersteps in {}.", show::duration(took))];
    lines.extend(figure("triangles").map(|triangles| format!("Triangles: {triangles}.")));
    lines.extend(
        figure("skipped")
            .filter(|rows| *rows > 0)
            .map(|rows| format!("Rows skipped because they lack an end: {rows}.")),
    );
    lines
}
