//! `backup` and `restore`.

use super::follow::Display;
use super::savepoint::location;
use super::{Out, print_json, print_line};
use crate::cli::args::Connection;
use crate::cli::render::output;
use crate::error::Result;
use clap::{Args, Subcommand};
use serde_json::json;
use std::sync::{Mutex, PoisonError};

#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Save the maps, SQL tables and pipelines of a running grid
    #[command(after_help = "Example:\n  keystead backup s3://bucket/backups/monday")]
    Backup {
        #[command(flatten)]
        target: Target,
        /// Take no backup, but read and check every file of the one at URL
        #[arg(long)]
        verify: bool,
    },
    /// Load a backup into a running, empty grid
    #[command(after_help = "Example:\n  keystead restore s3://bucket/backups/monday")]
    Restore(Target),
}

#[derive(Debug, Args)]
pub(crate) struct Target {
    /// The backup's folder: a store's URL, or a path that all peers share
    url: String,
    #[command(flatten)]
    connection: Connection,
}

pub(crate) async fn backup(command: &BackupCommand, out: Out<'_>) -> Result<()> {
    let (BackupCommand::Backup { target, .. } | BackupCommand::Restore(target)) = command;
    let (url, display) = (location(&target.url)?, Mutex::new(Display::new()));
    let show = move |activity: &str| display.lock().unwrap_or_else(PoisonError::into_inner).show(activity);
    let backups = crate::cli::connect(&target.connection).await?.backups().on_progress(show);
    let (verb, info) = match command {
        BackupCommand::Backup { verify: true, .. } => ("Verified", backups.verify(&url).await?),
        BackupCommand::Backup { .. } => ("Saved", backups.create(&url).await?),
        BackupCommand::Restore(_) => ("Restored", backups.restore(&url).await?),
    };
    // This ends the line of progress.
    drop(backups);
    if target.connection.json {
        return print_json(out, &json!(info));
    }
    let (maps, tables, pipelines) = (info.maps.len(), info.tables.len(), info.pipelines.len());
    let size = output::size(info.bytes);
    print_line(
        out,
        &format!("{verb} {} (maps: {maps}, {size}; SQL tables: {tables}; pipelines: {pipelines})", info.url),
    )
}
