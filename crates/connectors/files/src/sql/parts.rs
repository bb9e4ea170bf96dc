//! Writes a file that spans batches. Each batch adds a part to a hidden folder, and closing the file merges them.
//!
//! Every step can be repeated, also by a former leader: a part's name follows from its rows, a merged file is never
//! replaced, and parts are deleted only once it exists. The names are persisted.

use super::message::FileId;
use super::parquet;
use ::parquet::basic::Compression;
use bytes::Bytes;
use flate2::write::GzEncoder;
use keystead_connectors::store::Store;
use keystead_stream::Result;
use std::collections::BTreeMap;
use std::io::Write;

/// What parts must have in common to be merged, as the end of their names. A job that continues from a savepoint may
/// have other columns or another format than the parts that it finds.
pub(super) fn layout(encoding: u32, header_bytes: usize, extension: &str) -> String {
    format!("{encoding:08x}.{header_bytes}.{extension}")
}

pub(super) fn folder_name([time, random]: FileId) -> String {
    format!(".open-{time:016}-{random:016x}")
}

/// The files of one directory, as one launch of a job writes them.
pub(super) struct Parts<'a> {
    pub(super) directory: Store,
    pub(super) launch: u64,
    pub(super) layout: &'a str,
    pub(super) is_gzip: bool,
    pub(super) compression: Compression,
}

/// A complete file with some rows, and the number of bytes of rows before them.
pub(super) type Part = (u64, Bytes);

impl Parts<'_> {
    pub(super) fn append(&self, file: FileId, (offset, content): Part) -> Result<()> {
        self.directory
            .child(&folder_name(file))?
            .put(&format!("{offset:012}-{:016x}-{}", self.launch, self.layout), content)
    }

    /// Makes a file visible, with its stored parts and a last one.
    pub(super) fn close(&self, file: FileId, mut last: Option<Part>) -> Result<()> {
        let (folder, launch) = (self.directory.child(&folder_name(file))?, format!("{:016x}", self.launch));
        let stored = if matches!(last, Some((0, _))) { Vec::new() } else { folder.list()? };
        let mut layouts = BTreeMap::from_iter(last.is_some().then_some((self.layout, Vec::new())));
        for part in &stored {
            if let Some(layout) = part.name.splitn(3, '-').nth(2).filter(|_| !part.name.starts_with('.')) {
                layouts.entry(layout).or_default().push(part.name.as_str());
            }
        }
        for (layout, mut names) in layouts {
            let [encoding, header, extension] = Vec::from_iter(layout.split('.'))[..] else { continue };
            let suffix = if self.is_gzip && !matches!(extension, "parquet" | "avro") { ".gz" } else { "" };
            // Each job that starts from a savepoint continues its open files with rows of its own.
            let name = format!("part-{:016}-{:016x}-{launch}-{encoding}.{extension}{suffix}", file[0], file[1]);
            let last = last.take_if(|_| layout == self.layout).map(|(_, content)| Ok(content));
            if self.directory.size(&name)?.is_some() {
                // Such a job may have added parts since.
                names.retain(|name| name.contains(&launch));
            } else {
                // A part that has vanished is in a merged file.
                let contents = names.iter().filter_map(|name| folder.get(name).transpose()).chain(last);
                let merged = match extension {
                    "parquet" => parquet::merge(contents, self.compression)?,
                    "avro" => keystead_formats::rows::merge_avro_files(contents)?,
                    _ => self.concatenate(contents, header.parse().unwrap_or(0))?,
                };
                if !merged.is_empty() {
                    self.directory.put_once(&name, merged.into())?;
                }
            }
            names.into_iter().try_for_each(|name| folder.delete(name))?;
        }
        Ok(())
    }

    fn concatenate(&self, contents: impl Iterator<Item = Result<Bytes>>, header_bytes: usize) -> Result<Vec<u8>> {
        let mut lines = Vec::new();
        for content in contents {
            let skipped = if lines.is_empty() { 0 } else { header_bytes };
            lines.extend_from_slice(content?.get(skipped..).unwrap_or_default());
        }
        if !self.is_gzip || lines.is_empty() {
            return Ok(lines);
        }
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::default());
        encoder.write_all(&lines)?;
        Ok(encoder.finish()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_connectors::store::{MemoryStores, Stores};

    #[test]
    fn repeated_steps_and_a_second_launch_neither_repeat_nor_lose_rows() {
        let (directory, layout) = (MemoryStores::default().open("s3://bucket/out").unwrap(), layout(7, 2, "csv"));
        let [first, second] = [1, 2].map(|launch| Parts {
            directory: directory.clone(),
            launch,
            layout: &layout,
            is_gzip: false,
            compression: Compression::SNAPPY,
        });
        let names = || Vec::from_iter(directory.list().unwrap().into_iter().map(|it| it.name));
        let part = |offset, row: &str| (offset, Bytes::from(format!("h\n{row}\n")));
        for (offset, row) in [(0, "a"), (2, "b"), (2, "b")] {
            first.append([3, 4], part(offset, row)).unwrap();
        }
        assert_eq!(names()[1], ".open-0000000000000003-0000000000000004/000000000002-0000000000000001-00000007.2.csv");
        first.close([3, 4], Some(part(4, "c"))).unwrap();
        // As after a crash among the deletes.
        first.append([3, 4], part(2, "b")).unwrap();
        second.append([3, 4], part(4, "d")).unwrap();
        first.close([3, 4], Some(part(4, "c"))).unwrap();
        (0..2).for_each(|_| second.close([3, 4], None).unwrap());
        assert_eq!(names()[0], "part-0000000000000003-0000000000000004-0000000000000001-00000007.csv");
        let contents = Vec::from_iter(names().iter().map(|name| directory.get(name).unwrap().unwrap()));
        assert_eq!(contents, ["h\na\nb\nc\n", "h\nd\n"]);
    }
}
