//! Sends a statement's result, as rows or as the output of a `COPY`.

use super::wire::{Failure, Result, Writer};
use crate::codec::copy::{self, Options};
use crate::codec::{self, Field};
use bytes::BytesMut;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use keystead_sql_streaming::data::Row;
use pgwire::messages::PgWireBackendMessage as Backend;
use pgwire::messages::copy::{CopyData, CopyDone, CopyOutResponse};
use pgwire::messages::data::DataRow;
use pgwire::messages::extendedquery::PortalSuspended;
use pgwire::messages::response::CommandComplete;
use std::borrow::Cow;
use std::sync::Arc;

type Pages = BoxStream<'static, Result<Vec<Row>, Failure>>;

/// A statement that has been started, with the rest of its result.
pub struct Running {
    tag: Cow<'static, str>,
    fields: Option<Arc<[Field]>>,
    pages: Option<Pages>,
    page: std::vec::IntoIter<Row>,
    copy: Option<Options>,
}

impl Running {
    pub fn done(tag: impl Into<Cow<'static, str>>) -> Self {
        Running::of_page(tag.into(), None, Vec::new())
    }

    pub fn new(tag: impl Into<Cow<'static, str>>, fields: Vec<Field>, pages: Pages) -> Self {
        Running { pages: Some(pages), ..Running::of_page(tag.into(), Some(fields), Vec::new()) }
    }

    pub(super) fn of_page(tag: Cow<'static, str>, fields: Option<Vec<Field>>, rows: Vec<Row>) -> Self {
        Running { tag, fields: fields.map(Arc::from), pages: None, page: rows.into_iter(), copy: None }
    }

    /// The tag of a kind of statement. Clients parse a row count out of it, and that of a job is not known.
    pub fn tag(kind: impl Into<Cow<'static, str>>, count: Option<u64>) -> Cow<'static, str> {
        match (kind.into(), count) {
            (kind, count) if kind == "INSERT" => format!("INSERT 0 {}", count.unwrap_or(0)).into(),
            (kind, Some(count)) => format!("{kind} {count}").into(),
            (kind, None) => kind,
        }
    }

    pub fn copied(self, options: Options) -> Self {
        Running { copy: Some(options), ..self }
    }

    /// The fields that a client is told.
    pub fn fields(&self) -> Option<&[Field]> {
        self.fields.as_deref().filter(|_| self.copy.is_none())
    }

    pub(super) fn shared_fields(&self) -> Option<Arc<[Field]>> {
        self.fields.clone().filter(|_| self.copy.is_none())
    }

    pub(super) fn has_pages(&self) -> bool {
        self.pages.is_some()
    }

    /// Whether there is another row. What has been sent is flushed before a wait.
    async fn has_row(&mut self, writer: &mut Writer) -> Result<bool> {
        writer.relieve().await?;
        while self.page.len() == 0 {
            let Some(pages) = &mut self.pages else { return Ok(false) };
            let next = match pages.next().now_or_never() {
                Some(next) => next,
                None => {
                    writer.flush().await?;
                    pages.next().await
                }
            };
            let Some(page) = next.transpose()? else {
                self.pages = None;
                return Ok(false);
            };
            self.page = page.into_iter();
        }
        Ok(true)
    }

    /// Sends at most `most` rows, and then says whether the result is complete.
    pub(super) async fn send(&mut self, writer: &mut Writer, most: usize) -> Result<()> {
        if let Some(options) = self.copy.take() {
            self.send_copy(writer, &options).await?;
        }
        let mut sent = 0;
        while self.has_row(writer).await?
            && let Some((row, fields)) = self.page.next().zip(self.fields.as_ref())
        {
            let mut data = BytesMut::new();
            codec::encode(&mut data, &row, fields);
            writer.push(Backend::DataRow(DataRow::new(data, fields.len() as i16)))?;
            sent += 1;
            if sent == most {
                return writer.push(Backend::PortalSuspended(PortalSuspended::new()));
            }
        }
        let tag = if self.tag == "SELECT" { format!("SELECT {sent}") } else { self.tag.to_string() };
        writer.push(Backend::CommandComplete(CommandComplete::new(tag)))
    }

    async fn send_copy(&mut self, writer: &mut Writer, options: &Options) -> Result<()> {
        let (fields, is_binary) = (self.fields.take().unwrap_or_default(), options.format == copy::Format::Binary);
        let formats = vec![is_binary.into(); fields.len()];
        writer.push(Backend::CopyOutResponse(CopyOutResponse::new(is_binary.into(), fields.len() as i16, formats)))?;
        let send = |writer: &mut Writer, data: &mut BytesMut| match data.is_empty() {
            true => Ok(()),
            false => writer.push(Backend::CopyData(CopyData::new(data.split().freeze()))),
        };
        let (mut data, mut sent) = (BytesMut::new(), 0_u64);
        options.start(&mut data, &fields);
        // Clients expect a message for each line, and the binary header in that of the first row.
        if !is_binary {
            send(writer, &mut data)?;
        }
        while self.has_row(writer).await?
            && let Some(row) = self.page.next()
        {
            options.row(&mut data, &row, &fields);
            send(writer, &mut data)?;
            sent += 1;
        }
        options.end(&mut data);
        send(writer, &mut data)?;
        self.tag = format!("COPY {sent}").into();
        writer.push(Backend::CopyDone(CopyDone::new()))
    }
}
