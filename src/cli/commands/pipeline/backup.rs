//! `backup` and `restore`.

use super::follow::Display;
use super::savepoint::location;
use super::{Out, print_json, print_line};
use crate::cli::args::Connection;
use crate::cli::render::output;
use crate::cli::security::SecurityArgs;
use crate::error::Result;
use clap::Args;
use parking_lot::Mutex;
use serde_json::json;
use std::io::Write;

#[derive(Debug, Args)]
pub(crate) struct BackupArgs {
    #[command(flatten)]
    target: BackupTarget,
    /// Take no backup, but read and check every file of the one at URL
    #[arg(long)]
    verify: bool,
    /// Save all maps as they were at one moment, so that no transaction is split
    #[arg(long, conflicts_with = "verify")]
    snapshot: bool,
}

#[derive(Debug, Args)]
pub(crate) struct BackupTarget {
    /// The backup's folder: a store's URL, or a path that all peers share
    url: String,
    #[command(flatten)]
    connection: Connection,
}

enum Action {
    Create,
    CreateFromSnapshot,
    Verify,
    Restore,
}

pub(crate) async fn backup(args: &BackupArgs, security: &SecurityArgs, out: Out<'_>) -> Result<()> {
    let create = if args.snapshot { Action::CreateFromSnapshot } else { Action::Create };
    run(if args.verify { Action::Verify } else { create }, &args.target, security, out).await
}

pub(crate) async fn restore(target: &BackupTarget, security: &SecurityArgs, out: Out<'_>) -> Result<()> {
    run(Action::Restore, target, security, out).await
}

async fn run(action: Action, target: &BackupTarget, security: &SecurityArgs, out: Out<'_>) -> Result<()> {
    let (url, display) = (location(&target.url)?, Mutex::new(Display::new()));
    let show = move |activity: &str| display.lock().show(activity);
    let client = security.connect(&target.connection).await?;
    let backups = client.backups().on_progress(show);
    let (verb, info) = match action {
        Action::Verify => ("Verified", backups.verify(&url).await?),
        Action::Create => ("Saved", backups.create(&url).await?),
        Action::CreateFromSnapshot => ("Saved", backups.create_from_snapshot(&url).await?),
        Action::Restore => ("Restored", backups.restore(&url).await?),
    };
    // This ends the line of progress.
    drop(backups);
    if matches!(action, Action::Restore) && client.users().whoami().await.is_ok_and(|caller| !caller.has_users) {
        let warning = "a backup holds no users and this grid has none, so anyone who reaches it may read and write";
        drop(writeln!(std::io::stderr(), "warning: {warning}; add some with `keystead user create`"));
    }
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
