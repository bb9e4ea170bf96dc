//! Publishes a batch: as one file for each directory, or as [parts](super::parts) of larger files.

use super::message::{Action, Message};
use super::parts::{self, Parts};
use super::{Spec, avro, parquet, rolling};
use crate::ToFiles;
use ::parquet::basic::Compression;
use keystead_connectors::sql::Table;
use keystead_connectors::sql::sink::{Encode, End, Mode, Target};
use keystead_connectors::store::Store;
use keystead_formats::AvroCompression;
use keystead_formats::rows::AvroRows;
use keystead_formats::sql::{Field, schemas};
use keystead_sql_types::data::json::write_object;
use keystead_sql_types::data::{Column, Row, codec};
use keystead_stream::engine::{Publisher, Record, contain};
use keystead_stream::{BatchId, Error, ErrorKind, Result};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use xxhash_rust::xxh3::xxh3_64;

pub(super) fn target(table: &Table, spec: &Spec) -> Result<Target> {
    let fields = Field::list(table, spec.stored.clone(), &table.written());
    let is_gzip = table.choice("sink.compression", &["gzip", "none"])? == Some("gzip");
    let extension = match (table.required("format")?, is_gzip) {
        ("parquet", true) => {
            return Err(table.invalid("Parquet has its own compression").with_remedy("set 'parquet.compression'"));
        }
        ("parquet", false) => "parquet",
        (schemas::AVRO, true) => {
            return Err(table.invalid("Avro has its own compression").with_remedy("set 'avro.codec'"));
        }
        (schemas::AVRO, false) => "avro",
        ("csv", false) => "csv",
        ("csv", true) => "csv.gz",
        ("raw", false) => "txt",
        ("raw", true) => "txt.gz",
        (_, false) => "jsonl",
        (_, true) => "jsonl.gz",
    };
    let (content, write_row): (Content, Encode) = match &spec.format {
        Some(format) if extension == "avro" => {
            let columns = Vec::from_iter(fields.iter().map(|field| field.column.clone()));
            let rows = Box::new(schemas::avro(table, avro::PREFIX, columns.clone())?);
            (Content::Avro(columns, rows, schemas::compression(table, avro::PREFIX)?), format.encoder(fields))
        }
        Some(format) => (Content::Lines(format.header(&fields)), format.encoder(fields)),
        None => {
            let stored = spec.stored.clone();
            // A NULL in a NOT NULL column must not keep a committed batch from being written.
            let columns = fields.into_iter().map(|field| Column { nullable: true, ..field.column }).collect();
            let write: Encode = Box::new(move |row, out| {
                stored.iter().for_each(|at| codec::put_value(out, &row[*at]));
                Ok(())
            });
            (Content::Parquet(columns, parquet::compression(table)?), write)
        }
    };
    let partitions = spec.partitions.clone();
    let encode: Encode = Box::new(move |row, out| {
        partitions.write(out, row)?;
        out.push(0);
        write_row(row, out)
    });
    let (front, linger) = rolling::front(table)?;
    let mut columns = Vec::from_iter(spec.stored.iter().map(|at| table.columns[*at].clone()));
    // Times with and without a zone can share a file, so saved parts still fit.
    columns.iter_mut().for_each(|column| column.details.instants.clear());
    let dialect = Vec::from_iter(
        table.options.iter().filter(|(name, _)| name.starts_with("csv.") || name.starts_with(avro::PREFIX)),
    );
    let encoding = xxh3_64(&serde_json::to_vec(&(columns, dialect))?) as u32;
    let header_bytes = if let Content::Lines(header) = &content { header.len() } else { 0 };
    let publisher = Arc::new(Files {
        files: ToFiles::json(&spec.path),
        path: spec.path.to_string_lossy().into_owned(),
        root: OnceLock::new(),
        layout: parts::layout(encoding, header_bytes, extension.trim_end_matches(".gz")),
        extension,
        content,
    });
    let mode = front.map_or(Mode::Changes, Mode::Staged);
    Ok(Target { label: spec.label(table), mode, encode, end: End::Publish { publisher, linger } })
}

enum Content {
    /// A line for each row, after this header.
    Lines(Vec<u8>),
    Parquet(Vec<Column>, Compression),
    Avro(Vec<Column>, Box<AvroRows>, AvroCompression),
}

struct Files {
    files: ToFiles,
    path: String,
    root: OnceLock<Result<Store>>,
    /// See [`parts::layout`].
    layout: String,
    extension: &'static str,
    content: Content,
}

impl Content {
    fn of(&self, rows: &[&[u8]]) -> Result<Vec<u8>> {
        match self {
            Content::Lines(header) => Ok([&header[..], &rows.join(&b'\n'), b"\n"].concat()),
            Content::Avro(columns, avro, compression) => {
                let rows = rows.iter().map(|row| schemas::stored_row(row, columns));
                avro.file(&rows.collect::<Result<Vec<_>>>()?, *compression)
            }
            Content::Parquet(columns, compression) => {
                let decode = |bytes: &&[u8]| {
                    let mut row = Row::new();
                    codec::read_row(bytes, &mut row).map(|()| row)
                };
                parquet::encode(columns, &rows.iter().map(decode).collect::<Result<Vec<_>>>()?, *compression)
            }
        }
    }
}

/// The messages for one directory, and their indexes in the batch.
type Messages<'a> = (Vec<Message<'a>>, Vec<usize>);

fn by_directory<'a>(
    records: &[Record<'a>],
    is_wanted: fn(&Message<'_>) -> bool,
) -> impl Iterator<Item = (Vec<String>, Messages<'a>)> {
    let mut directories = BTreeMap::<&[u8], Messages<'a>>::new();
    for (at, message) in records.iter().map(|it| Message::read(it.payload)).enumerate().filter(|(_, it)| is_wanted(it))
    {
        directories.entry(message.directories).or_default().extend([(message, at)]);
    }
    let names = |path| String::from_utf8_lossy(path).split_terminator('/').map(str::to_owned).collect();
    directories.into_iter().map(move |(path, messages)| (names(path), messages))
}

fn bodies<'a>(messages: &[Message<'a>]) -> Vec<&'a [u8]> {
    messages.iter().map(|message| message.body).collect()
}

impl Files {
    /// Carries out what the [stage](rolling) has decided for one directory.
    fn publish_parts(&self, id: &BatchId, path: &[String], messages: &[Message<'_>]) -> Result<()> {
        let root = self.root.get_or_init(|| Store::open(&self.path)).clone()?;
        let parts = Parts {
            directory: path.iter().try_fold(root, |parent, name| parent.child(name))?,
            launch: id.launch,
            layout: &self.layout,
            is_gzip: self.extension.ends_with(".gz"),
            compression: if let Content::Parquet(_, compression) = self.content {
                compression
            } else {
                Compression::SNAPPY
            },
        };
        let mut runs = messages
            .chunk_by(|a, b| matches!((a.action, b.action), (Action::Append(a, _), Action::Append(b, _)) if a == b))
            .peekable();
        while let Some(run) = runs.next() {
            match run[0].action {
                Action::Append(file, offset) => {
                    let part = (offset, self.content.of(&bodies(run))?.into());
                    match runs.next_if(|next| next[0].action == Action::Close(file)) {
                        Some(_) => parts.close(file, Some(part))?,
                        None => parts.append(file, part)?,
                    }
                }
                Action::Close(file) => parts.close(file, None)?,
                Action::Commit => parts.directory.put(&String::from_utf8_lossy(run[0].body), Default::default())?,
                Action::Row => {}
            }
        }
        Ok(())
    }

    fn is_impossible(&self, id: &BatchId, path: &[String], messages: &[Message<'_>]) -> Result<bool> {
        let hidden = messages.iter().any(|it| it.action != Action::Row).then(|| parts::folder_name([0; 2]));
        self.files.is_impossible(id, self.extension, &[path, hidden.as_slice()].concat())
    }
}

impl Publisher for Files {
    fn publish(&self, id: &BatchId, records: &[Record<'_>]) -> Result<()> {
        let plain = by_directory(records, |it| it.action == Action::Row);
        let files = plain.map(|(path, (rows, _))| Ok((path, self.content.of(&bodies(&rows))?)));
        self.files.publish_encoded(id, self.extension, files)?;
        for (path, (messages, _)) in by_directory(records, |it| it.action != Action::Row) {
            match self.publish_parts(id, &path, &messages) {
                // The directory's rows were refused, so there is nothing to close or commit.
                Err(error)
                    if error.kind() != ErrorKind::Unavailable
                        && !messages.iter().any(Message::has_row)
                        && self.is_impossible(id, &path, &messages)? => {}
                published => published?,
            }
        }
        Ok(())
    }

    fn find_refused(&self, id: &BatchId, records: &[Record<'_>]) -> Result<Vec<(usize, Error)>> {
        let (mut refused, failure) = (Vec::new(), |rows: &[&[u8]]| contain(|| self.content.of(rows)).err());
        for (path, (messages, indexes)) in by_directory(records, |it| it.has_row()) {
            let rows = bodies(&messages);
            if self.is_impossible(id, &path, &messages)? {
                let reason =
                    Error::failed("the row's partition values give a path that is too long or leads through a file");
                refused.extend(indexes.into_iter().map(|at| (at, reason.clone())));
            } else if failure(&rows).is_some() && failure(&[]).is_none() {
                refused.extend(indexes.into_iter().zip(rows).filter_map(|(at, row)| Some((at, failure(&[row])?))));
            }
        }
        Ok(refused)
    }

    fn describe_refused(&self, record: &Record<'_>) -> String {
        let Message { directories: path, body: encoded, .. } = Message::read(record.payload);
        let (mut text, mut row) = (path.to_vec(), Row::new());
        match &self.content {
            Content::Parquet(columns, _) | Content::Avro(columns, ..) if codec::read_row(encoded, &mut row).is_ok() => {
                write_object(&mut text, &row, columns)
            }
            _ => text.extend_from_slice(encoded),
        }
        String::from_utf8_lossy(&text).into_owned()
    }
}
