//! `export`.

use super::args::{ExportArgs, Format};
use super::pages::Pages;
use super::{json_lines, progress, table};
use crate::cli::commands::entries;
use crate::cli::security::SecurityArgs;
use crate::error::{Code, Error, Result};
use indicatif::ProgressBar;
use std::io::{ErrorKind, IsTerminal, Write};

pub(crate) async fn export(args: &ExportArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let client = security.connect(&args.connection).await?;
    let total = client.size(&args.map).await?.entries;
    let map = entries::descriptor(&client, &args.map).await?;
    let map = map.ok_or_else(|| Error::new(Code::NoSuchMap, format!("there is no map {:?}", args.map)))?;
    let to_terminal = std::io::stdout().is_terminal();
    let bar = if to_terminal { ProgressBar::hidden() } else { progress(Some(total)) };

    let mut text = match args.format {
        Format::Jsonl => json_lines::header(&map)?,
        Format::Csv => table::HEADER.to_owned(),
    };
    let mut pages = Pages::new(&client, &map);
    while let Some(records) = pages.next_page().await? {
        for record in &records {
            text += &match args.format {
                Format::Jsonl => json_lines::line(record, map.key_codec)?,
                Format::Csv => table::row(record, map.key_codec, to_terminal)?,
            };
        }
        match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
            Ok(()) => text.clear(),
            Err(error) if error.kind() == ErrorKind::BrokenPipe => break,
            Err(error) => {
                let error = Error::new(Code::Internal, format!("the export is incomplete: {error}"));
                return Err(error.at("standard output").remedy("export again, to a place with enough space"));
            }
        }
        bar.inc(records.len() as u64);
    }
    Ok(())
}
