//! The connector `filesystem`: files in CSV, JSON, Parquet or Avro, read in name order and written exactly once.

mod avro;
mod commit;
mod lookup;
mod message;
mod parquet;
mod parquet_footer;
mod parquet_types;
mod partitions;
mod parts;
mod rolling;
mod sink;
mod text;

pub use rolling::rolls_files;

use crate::{FileOptions, ToFiles};
use keystead_connectors::sql::lookup::Lookup;
use keystead_connectors::sql::options::printable;
use keystead_connectors::sql::sink::Target;
use keystead_connectors::sql::source::Source;
use keystead_connectors::sql::{Access, Capabilities, Connector, Metadata, Table, changelog, names};
use keystead_connectors::store;
use keystead_formats::sql::metadata::is_of_format;
use keystead_formats::sql::{Field, Format, in_column, schemas};
use keystead_sql_types::data::{Column, SqlType, Value};
use keystead_stream::{Error, ErrorKind, Next, Result, Timestamp};
use partitions::Partitions;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const OPTIONS: [&str; 7] = [
    "path",
    "format",
    "partition.keys",
    "partition.default-name",
    "source.monitor-interval",
    "source.encoding",
    "sink.compression",
];

/// A table's options.
struct Spec {
    path: PathBuf,
    /// `None` for Parquet.
    format: Option<Format>,
    partitions: Partitions,
    /// The columns that the files hold: all physical ones that do not name a directory.
    stored: Vec<usize>,
    files: FileOptions,
}

impl Spec {
    fn new(table: &Table) -> Result<Spec> {
        let path = table.required("path")?;
        let path = path.strip_prefix("file://").or_else(|| path.strip_prefix("file:")).unwrap_or(path);
        if store::is_url(path) {
            store::validate(path).map_err(|error| table.invalid(error.cause()).with_remedy(error.remedy()))?;
        }
        let partitions = Partitions::new(table)?;
        let stored: Vec<usize> = (0..table.physical().len()).filter(|at| !partitions.has(*at)).collect();
        let format = match table.required("format")? {
            "parquet" => None,
            _ => Some(Format::new(table, "", &Field::list(table, stored.clone(), &[]))?),
        };
        let files = FileOptions {
            watch_ms: table.duration("source.monitor-interval")?.map(|interval| interval.as_millis() as u64),
            encoding: table.option("source.encoding").map(str::to_owned),
            ..FileOptions::default()
        };
        files.validate().map_err(|error| table.invalid(error.cause()).with_remedy(error.remedy()))?;
        Ok(Spec { path: path.into(), format, partitions, stored, files })
    }

    fn label(&self, table: &Table) -> String {
        let path = printable(&store::redact(&self.path.to_string_lossy()));
        format!("{} files {path}", table.option("format").unwrap_or_default())
    }
}

/// What the readers of all formats need.
struct Scan {
    table: Table,
    spec: Spec,
    read: Vec<usize>,
}

impl Scan {
    fn path(&self) -> PathBuf {
        let Some(url) = self.spec.path.to_str().filter(|path| store::is_url(path)) else {
            return self.spec.partitions.pattern(&self.spec.path);
        };
        // The pattern goes in front of the options, and a URL's path is decoded once.
        let (folder, options) = url.split_at(url.find('?').unwrap_or(url.len()));
        let pattern = self.spec.partitions.pattern(Path::new("")).to_string_lossy().replace('%', "%25");
        format!("{folder}/{pattern}{options}").into()
    }

    fn columns(&self) -> impl Iterator<Item = Column> {
        self.read.iter().map(|at| self.table.columns[*at].clone())
    }

    fn fields(&self) -> Vec<Field> {
        Field::list(&self.table, self.spec.stored.clone(), &self.read)
    }

    /// The columns that follow from a file's path, by their index in the batch.
    fn constants(&self, file: &Path) -> Result<Vec<(usize, Value)>> {
        let constant = |at: usize| match self.table.metadata_key(at) {
            Some(key) if key == changelog::UNFIT || is_of_format(&self.table, key) => Ok(Value::Null),
            Some("file.name") => Ok(Value::Text(file.file_name().unwrap_or_default().to_string_lossy().into_owned())),
            Some(_) => Ok(Value::Text(file.to_string_lossy().into_owned())),
            None => self.spec.partitions.value(file, at).map_err(|error| {
                unreadable(file, in_column(error, &self.table.columns[at].name).to_string(), "rename its directory")
            }),
        };
        let slots = self.read.iter().enumerate().filter(|(_, at)| !self.spec.stored.contains(at));
        slots.map(|(slot, at)| Ok((slot, constant(*at)?))).collect()
    }
}

/// An error about a whole file.
fn unreadable(file: &Path, cause: impl Into<String>, remedy: impl Into<String>) -> Error {
    Error::new(ErrorKind::Fatal, cause).at(file.to_string_lossy().escape_debug().to_string()).with_remedy(remedy)
}

/// The connector.
pub struct Filesystem;

impl Connector for Filesystem {
    fn options(&self, table: &Table) -> Result<Vec<String>> {
        let of_format = match table.option("format") {
            Some("parquet") => names(&parquet::OPTIONS),
            _ => Format::options(table, "")?,
        };
        Ok([names(&OPTIONS), names(&rolling::OPTIONS), names(&commit::OPTIONS), names(&lookup::OPTIONS), of_format]
            .concat())
    }

    fn capabilities(&self, table: &Table) -> Result<Capabilities> {
        let spec = Spec::new(table)?;
        sink::target(table, &spec)?;
        lookup::Options::new(table)?;
        let (bounded, updating) =
            (spec.files.watch_ms.is_none(), spec.format.as_ref().is_some_and(Format::is_changelog));
        // The files of different partitions have no order, so they cannot hold a changelog.
        Ok(Capabilities {
            scan: true,
            lookup: !updating,
            insert: !updating,
            bounded,
            updating,
            ..Capabilities::default()
        })
    }

    fn metadata(&self) -> Vec<Metadata> {
        let text = |key| Metadata { key, ty: ("STRING", |ty| *ty == SqlType::String), is_writable: false };
        vec![text("file.path"), text("file.name")]
    }

    fn source(&self, table: &Table, read: &[usize]) -> Result<Source> {
        let scan = Arc::new(Scan { table: table.clone(), spec: Spec::new(table)?, read: read.to_vec() });
        let (label, is_portable) = (scan.spec.label(table), store::is_shared(&scan.spec.path));
        let source = match scan.spec.format.clone() {
            Some(_) if table.value_format() == schemas::AVRO => {
                Source::new(label, 1, move |_, checkpoint| avro::Reader::open(&scan, checkpoint))
            }
            Some(format) => Source::new(label, 1, move |_, checkpoint| text::Reader::open(&scan, &format, checkpoint)),
            None => Source::new(label, 1, move |_, checkpoint| parquet::Reader::open(&scan, checkpoint)),
        };
        Ok(Source { is_portable, ..source })
    }

    fn stored_columns(&self, table: &Table) -> Result<Option<Vec<Column>>> {
        avro::columns(table).map(Some)
    }

    fn rolls_files(&self, table: &Table) -> bool {
        rolls_files(table)
    }

    fn commits_by_watermark(&self, table: &Table) -> bool {
        commit::commits_by_watermark(table)
    }

    fn target(&self, table: &Table) -> Result<Target> {
        sink::target(table, &Spec::new(table)?)
    }

    fn lookup(&self, table: &Table, keys: &[(usize, usize)]) -> Result<Lookup> {
        lookup::new(table, keys)
    }

    fn probe(&self, table: &Table, access: Access) -> Result<()> {
        if access == Access::Write {
            let spec = Spec::new(table)?;
            spec.format.iter().try_for_each(|format| format.probe(table, access))?;
            return ToFiles::json(spec.path).check();
        }
        let mut reader = (self.source(table, &[])?.open)(0, None)?;
        while matches!(reader.next(Timestamp::MAX)?, Next::Commit) {}
        Ok(())
    }
}
