//! Sends a statement's result, as rows or as the output of a `COPY`.

use super::wire::{Failure, Result, Writer};
use crate::data::{Column, Row, SqlType, Value};
use crate::session::Rows;
use bytes::BytesMut;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use keystead_pg::codec::copy::{self, Options};
use keystead_pg::codec::{self, Field};
use pgwire::messages::PgWireBackendMessage as Backend;
use pgwire::messages::copy::{CopyData, CopyDone, CopyOutResponse};
use pgwire::messages::data::DataRow;
use pgwire::messages::extendedquery::PortalSuspended;
use pgwire::messages::response::CommandComplete;

/// The first column of a changelog.
const KIND_COLUMN: &str = "__op";

pub(super) type Pages = BoxStream<'static, Result<Vec<Row>>>;

/// A statement that has been started, with the rest of its result.
pub(super) struct Running {
    tag: String,
    fields: Option<Vec<Field>>,
    pages: Pages,
    page: std::vec::IntoIter<Row>,
    copy: Option<Options>,
}

impl Running {
    pub(super) fn done(tag: impl Into<String>) -> Self {
        Running {
            tag: tag.into(),
            fields: None,
            pages: futures::stream::empty().boxed(),
            page: Default::default(),
            copy: None,
        }
    }

    pub(super) fn new(tag: impl Into<String>, fields: Vec<Field>, pages: Pages) -> Self {
        Running { fields: Some(fields), pages, ..Running::done(tag) }
    }

    /// An updating result is sent as a changelog.
    pub(super) fn of_rows(
        tag: String,
        Rows { columns, is_updating, changes, .. }: Rows,
        formats: &[i16],
    ) -> Result<Self> {
        let kind_column = is_updating.then(|| Column::new(KIND_COLUMN, SqlType::String));
        let fields = super::values::formatted(kind_column.iter().chain(&columns).map(Field::of).collect(), formats)?;
        let pages = changes.map(move |page| {
            let rows = page.map_err(Failure::from)?.into_iter().map(|(kind, mut row)| {
                if is_updating {
                    row.insert(0, Value::Text(["+I", "-U", "+U", "-D"][kind as usize].to_owned()));
                }
                row
            });
            Ok(rows.collect())
        });
        Ok(Running::new(tag, fields, pages.boxed()))
    }

    pub(super) fn copied(self, options: Options) -> Self {
        Running { copy: Some(options), ..self }
    }

    pub(super) fn timestamps(&mut self) -> impl Iterator<Item = &mut Field> {
        self.fields.iter_mut().flatten().filter(|field| field.ty == keystead_pg::Type::TIMESTAMP)
    }

    /// The fields that a client is told.
    pub(super) fn fields(&self) -> Option<&[Field]> {
        self.fields.as_deref().filter(|_| self.copy.is_none())
    }

    /// Whether there is another row. What has been sent is flushed before a wait.
    async fn has_row(&mut self, writer: &mut Writer) -> Result<bool> {
        writer.relieve().await?;
        while self.page.len() == 0 {
            let next = match self.pages.next().now_or_never() {
                Some(next) => next,
                None => {
                    writer.flush().await?;
                    self.pages.next().await
                }
            };
            let Some(page) = next.transpose()? else {
                self.pages = futures::stream::empty().boxed();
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
        let tag = if self.tag == "SELECT" { format!("SELECT {sent}") } else { self.tag.clone() };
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
        self.tag = format!("COPY {sent}");
        writer.push(Backend::CopyDone(CopyDone::new()))
    }
}
