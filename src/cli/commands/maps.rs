//! `create-map`.

use crate::cli::args::CreateMapArgs;
use crate::cli::render::output;
use crate::cli::security::SecurityArgs;
use crate::error::Result;
use crate::types::{MapOptions, MapSpec, whole_ms};
use keystead_wire::view::MapView;
use serde_json::json;
use std::io::Write;

fn spec(args: &CreateMapArgs) -> Result<MapSpec> {
    let options = MapOptions {
        ttl_ms: args.ttl.map_or(0, whole_ms),
        max_entries: args.max_entries.unwrap_or(0),
        max_bytes: args.max_bytes.unwrap_or(0),
        eviction: args.eviction,
        replicated: args.replicated,
    };
    options.check()?;
    Ok(MapSpec::new(&args.map, args.keys, args.values).schema(args.schema).options(options))
}

pub(crate) async fn create(args: &CreateMapArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let client = &security.connect(&args.connection).await?;
    let map = client.create_map_as(&spec(args)?).await?;
    // The map exists, so a failure to count the partitions only costs the warning.
    if map.options.is_limited()
        && let Ok(partitions) = client.partitions().await
        && let Some(bounds) = map.options.coarse_limits(partitions.len() as u32)
    {
        drop(writeln!(std::io::stderr(), "warning: {bounds}; the limits of a replicated map are exact"));
    }
    if args.connection.json {
        return output::json(out, &json!(MapView::of(&map)));
    }
    output::line(out, &format!("map {} is there, number {}", map.name, map.id.0))
}
