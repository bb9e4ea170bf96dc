//! The scenarios, one per file.

mod beside;
mod elastic;
mod failover;
mod idle;
mod power;
mod recreate;
mod timers;

use crate::cli::{Options, Point};
use crate::report::Report;
use anyhow::Result;
use clap::Parser;

/// The scenarios that `all` runs.
const ALL: [&[&str]; 6] = [&["failover"], &["failover", "--stop"], &["elastic"], &["idle"], &["recreate"], &["power"]];

/// Runs the selected scenarios and prints their reports. Returns whether every bound holds.
///
/// # Errors
/// If a measurement could not be completed.
pub async fn run(options: &Options) -> Result<bool> {
    let points = match &options.point {
        Point::All => {
            let parsed = |words: &&[&str]| Options::try_parse_from(["bench-elastic"].iter().chain(*words));
            ALL.iter().map(|words| Ok(parsed(words)?.point)).collect::<Result<Vec<_>>>()?
        }
        one => vec![one.clone()],
    };
    let mut reports = Vec::new();
    for point in &points {
        let report = Box::pin(measure(options, point)).await?;
        if !options.json {
            println!("{}\n", report.text());
        }
        reports.push(report);
    }
    if options.json {
        println!("{}", serde_json::to_string_pretty(&reports)?);
    }
    Ok(reports.iter().all(Report::holds))
}

async fn measure(options: &Options, point: &Point) -> Result<Report> {
    match point {
        Point::Failover(args) => failover::run(options, args).await,
        Point::Elastic(args) => elastic::run(options, args).await,
        Point::Idle(args) => idle::run(options, args).await,
        Point::Recreate(args) => recreate::run(options, args).await,
        Point::Power(args) => power::run(options, args).await,
        Point::Beside(args) => beside::run(options, args).await,
        Point::All => anyhow::bail!("`all` is not a single scenario"),
    }
}

/// Prints a progress line to standard error.
pub fn progress(line: impl std::fmt::Display) {
    eprintln!("{line}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_names_points_that_there_are() {
        for words in ALL {
            let parsed = Options::try_parse_from(["bench-elastic"].iter().chain(words));
            assert!(parsed.is_ok_and(|options| !matches!(options.point, Point::All)), "{words:?}");
        }
    }
}
