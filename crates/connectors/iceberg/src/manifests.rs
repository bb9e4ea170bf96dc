//! A snapshot in the making. Its manifests inherit their sequence number, so they fit on any parent.

use crate::layout::Layout;
use crate::warehouse::Warehouse;
use crate::{fatal, unsupported};
use iceberg::spec::{
    DataContentType, DataFile, FormatVersion, Manifest, ManifestContentType, ManifestFile, ManifestList,
    ManifestListWriter, ManifestWriter, ManifestWriterBuilder, PartitionSpec, SnapshotSummaryCollector, TableMetadata,
};
use keystead_stream::Result;
use serde_json::{Value, json};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::SystemTime;
use uuid::Uuid;

const CONTENTS: [ManifestContentType; 2] = [ManifestContentType::Data, ManifestContentType::Deletes];
const USUAL_MERGE_COUNT: usize = 100;
const MAX_MERGE_COUNT: usize = 1_000;
/// A larger manifest is not merged.
const SMALL_BYTES: i64 = 128 << 10;

pub(crate) struct Draft {
    id: i64,
    pub layout: Layout,
    folder: String,
    added: Vec<ManifestFile>,
    /// Each with those that it replaces. They are kept for the next attempt, which is then quick enough to win.
    merged: Vec<(ManifestFile, Vec<ManifestFile>)>,
    summary: HashMap<String, String>,
}

pub(crate) fn folder(table: &TableMetadata) -> Result<String> {
    Ok(table.metadata_location().map_err(unsupported)?.trim_end_matches('/').to_owned())
}

/// The manifests of the current snapshot that have live files.
pub(crate) fn current(warehouse: &Warehouse, table: &TableMetadata, layout: &Layout) -> Result<Vec<ManifestFile>> {
    let Some(snapshot) = table.current_snapshot() else { return Ok(Vec::new()) };
    let list =
        warehouse.read(snapshot.manifest_list(), |it| ManifestList::parse_with_version(it, FormatVersion::V2))?;
    let live: Vec<_> =
        list.consume_entries().into_iter().filter(|it| it.has_added_files() || it.has_existing_files()).collect();
    let is_missed =
        |it: &ManifestFile| it.content == ManifestContentType::Data && it.partition_spec_id != layout.spec.spec_id();
    if layout.key.is_some() && !layout.spec.fields().is_empty() && live.iter().any(is_missed) {
        let cause = "the table has files of an earlier partitioning, whose rows an upsert would not replace";
        return Err(fatal(cause, "rewrite all its data files, or restore the partitioning, and resume the pipeline"));
    }
    Ok(live)
}

impl Draft {
    pub(crate) fn new(
        warehouse: &Warehouse,
        table: &TableMetadata,
        layout: Layout,
        files: Vec<DataFile>,
    ) -> Result<Draft> {
        let mut summary = SnapshotSummaryCollector::default();
        // Given the real partitioning, the library prints each value, and panics at a timestamptz before 1970.
        let unpartitioned = Arc::new(PartitionSpec::unpartition_spec());
        files.iter().for_each(|file| summary.add_file(file, layout.schema.clone(), unpartitioned.clone()));
        let partitions = files.iter().map(DataFile::partition).collect::<HashSet<_>>().len();
        let (data, deletes): (Vec<_>, Vec<_>) =
            files.into_iter().partition(|it| it.content_type() == DataContentType::Data);
        let mut summary = summary.build();
        summary.insert("changed-partition-count".into(), partitions.to_string());
        let operation = match (data.len(), deletes.len()) {
            (_, 0) => "append",
            (0, _) => "delete",
            _ => "overwrite",
        };
        summary
            .extend([("operation", operation), ("engine-name", "keystead")].map(|(name, it)| (name.into(), it.into())));
        let (id, folder) = (rand::random_range(1..i64::MAX), folder(table)?);
        let mut draft = Draft { id, layout, folder, added: Vec::new(), merged: Vec::new(), summary };
        for (content, files) in CONTENTS.into_iter().zip([data, deletes]).filter(|(_, files)| !files.is_empty()) {
            let fill = |writer: &mut ManifestWriter| files.into_iter().try_for_each(|file| writer.add_file(file, -1));
            draft.added.push(draft.manifest(warehouse, content, fill)?);
        }
        Ok(draft)
    }

    /// Starts the paths of this sink's manifests with the same schema and partitioning. Only those are merged.
    fn family(&self) -> String {
        format!("{}/keystead-{}-{}-", self.folder, self.layout.schema.schema_id(), self.layout.spec.spec_id())
    }

    fn manifest(
        &self,
        warehouse: &Warehouse,
        content: ManifestContentType,
        fill: impl FnOnce(&mut ManifestWriter) -> iceberg::Result<()>,
    ) -> Result<ManifestFile> {
        warehouse.write(&format!("{}{}.avro", self.family(), Uuid::new_v4()), async |output| {
            let Layout { schema, spec, .. } = &self.layout;
            let builder = ManifestWriterBuilder::new(output, Some(self.id), schema.clone(), (**spec).clone());
            let mut writer =
                if content == ManifestContentType::Data { builder.build_v2_data() } else { builder.build_v2_deletes() };
            fill(&mut writer)?;
            writer.write_manifest_file().await
        })
    }

    /// Merges the manifests of single commits when there are many, since each commit and query reads their list.
    fn merge(&mut self, warehouse: &Warehouse, table: &TableMetadata, current: &[ManifestFile]) -> Result<()> {
        self.merged.retain(|(_, parts)| parts.iter().all(|part| current.contains(part)));
        let (property, family) = (|name: &str| table.properties().get(name), self.family());
        if !self.merged.is_empty()
            || property("commit.manifest-merge.enabled").is_some_and(|it| it.eq_ignore_ascii_case("false"))
        {
            return Ok(());
        }
        let count = property("commit.manifest.min-count-to-merge").and_then(|it| it.parse().ok());
        let count = count.unwrap_or(USUAL_MERGE_COUNT).clamp(2, MAX_MERGE_COUNT);
        for content in CONTENTS {
            let own = current.iter().filter(|it| it.content == content && it.manifest_path.starts_with(&family));
            let parts: Vec<_> = own
                .filter(|it| !it.has_existing_files() && it.manifest_length < SMALL_BYTES)
                .take(count)
                .cloned()
                .collect();
            if parts.len() < count {
                continue;
            }
            let read = parts
                .iter()
                .map(|it| warehouse.read(&it.manifest_path, Manifest::parse_avro))
                .collect::<Result<Vec<_>>>()?;
            let merged = self.manifest(warehouse, content, |writer| {
                for (part, manifest) in parts.iter().zip(&read) {
                    let (snapshot, number) = (part.added_snapshot_id, part.sequence_number);
                    for entry in manifest.entries() {
                        writer.add_existing_file(entry.data_file.clone(), snapshot, number, Some(number))?;
                    }
                }
                Ok(())
            })?;
            self.merged.push((merged, parts));
        }
        Ok(())
    }

    /// Writes the manifest list on top of the `current` manifests. Returns its location and the snapshot.
    pub(crate) fn snapshot(
        &mut self,
        warehouse: &Warehouse,
        table: &TableMetadata,
        mut current: Vec<ManifestFile>,
    ) -> Result<(String, Value)> {
        self.merge(warehouse, table, &current)?;
        for (merged, parts) in &self.merged {
            current.retain(|it| !parts.contains(it));
            current.push(merged.clone());
        }
        let (parent, number) = (table.current_snapshot_id(), table.next_sequence_number());
        let list = format!("{}/snap-{}-{}.avro", self.folder, self.id, Uuid::new_v4());
        warehouse.write(&list, async |output| {
            let mut writer = ManifestListWriter::v2(output.writer().await?, self.id, parent, number);
            writer.add_manifests(self.added.iter().cloned().chain(current))?;
            writer.close().await
        })?;
        // Iceberg refuses a history that runs backwards, and the peers' clocks differ.
        let now = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |it| it.as_millis() as i64).max(table.last_updated_ms());
        let mut snapshot = json!({
            "snapshot-id": self.id,
            "sequence-number": number,
            "timestamp-ms": now,
            "manifest-list": list,
            "summary": self.summary_after(table),
            "schema-id": self.layout.schema.schema_id(),
        });
        if let Some(parent) = parent {
            snapshot["parent-snapshot-id"] = parent.into();
        }
        Ok((list, snapshot))
    }

    fn summary_after(&self, table: &TableMetadata) -> HashMap<String, String> {
        let mut summary = self.summary.clone();
        let number = |of: &HashMap<String, String>, name: &str| of.get(name)?.parse::<u64>().ok();
        for name in ["records", "files-size", "data-files", "delete-files", "position-deletes", "equality-deletes"] {
            let (total, added) = (format!("total-{name}"), number(&summary, &format!("added-{name}")).unwrap_or(0));
            let before =
                table.current_snapshot().map_or(Some(0), |it| number(&it.summary().additional_properties, &total));
            summary.extend(before.map(|before| (total, before.saturating_add(added).to_string())));
        }
        summary
    }
}
