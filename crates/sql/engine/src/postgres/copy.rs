//! Receives the data of `COPY ... FROM STDIN`.

use crate::session::Session;
use keystead_pg::server::Messages;
use keystead_pg::server::wire::{Failure, Result, Writer};
use keystead_sql_syntax::Copy;
use keystead_sql_tables::copy::Format;
use pgwire::messages::copy::CopyInResponse;
use pgwire::messages::{PgWireBackendMessage as Backend, PgWireFrontendMessage as Frontend};

/// Returns the number of rows, and whether they were written at once.
pub(super) async fn receive(
    session: &Session,
    copy: &Copy,
    messages: &mut Messages,
    writer: &mut Writer,
) -> Result<(u64, bool)> {
    let (mut rows, is_binary) = (session.copy_in(copy).await?, copy.options.format == Format::Binary);
    let formats = vec![is_binary.into(); rows.targets.len()];
    writer.push(Backend::CopyInResponse(CopyInResponse::new(is_binary.into(), formats.len() as i16, formats)))?;
    writer.flush().await?;
    loop {
        match messages.recv().await.transpose().map_err(Failure::fatal)? {
            Some(Frontend::CopyData(message)) => rows.write(&message.data).await?,
            Some(Frontend::CopyDone(_)) => return Ok(rows.finish().await?),
            Some(Frontend::CopyFail(failure)) => {
                return Err(Failure::with_state("57014", &rows.abandon(&failure.message)));
            }
            // Clients send these behind every Execute.
            Some(Frontend::Flush(_) | Frontend::Sync(_)) => {}
            _ => return Err(Failure::with_state("08P01", &rows.abandon("its data does not end"))),
        }
    }
}
