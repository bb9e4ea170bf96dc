//! The settings of `SET` that affect plans.

use super::changelogs;
use keystead_connectors::sql::Table;
use keystead_sql_streaming::plan::{FORMAT, Frame, Node, Op, Plan, Scan, zones};
use keystead_sql_streaming::tables::changelog;
use keystead_sql_streaming::tables::writers::Writers;
use keystead_sql_syntax::{refuse, unknown};
use keystead_sql_types::data::Details;
use keystead_stream::Result;
use keystead_stream::engine::ErrorPolicy;
use keystead_stream::engine::windows::Zone;
use std::collections::{BTreeMap, BTreeSet};

const STATE_TTL: &str = "table.exec.state.ttl";
const IDLE_TIMEOUT: &str = "table.exec.source.idle-timeout";
const CDC_DUPLICATES: &str = "table.exec.source.cdc-events-duplicate";
pub const ON_ERROR: &str = "pipeline.on-error";
const NAME: &str = "pipeline.name";
const TIME_ZONE: &str = "table.local-time-zone";
const MODE: &str = "execution.runtime-mode";

/// For each place of a table's JSON format: the options that ignore errors, and that read arrays.
const ARRAY_OPTIONS: [(&str, &str); 2] =
    [("json.ignore-parse-errors", "json.read-arrays"), ("value.json.ignore-parse-errors", "value.json.read-arrays")];

/// The prefixes of Flink's settings that tune its runtime and change no result. Pasted scripts have them.
const IGNORED: [&str; 14] = [
    "execution.checkpointing.",
    "jobmanager.",
    "parallelism.default",
    "pipeline.auto-watermark-interval",
    "pipeline.max-parallelism",
    "pipeline.object-reuse",
    "pipeline.operator-chaining",
    "restart-strategy",
    "sql-client.",
    "state.",
    "table.exec.mini-batch.",
    "table.exec.resource.",
    "table.optimizer.",
    "taskmanager.",
];

/// A session's settings.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// How long the state of unbounded operators is kept after its last write.
    pub state_ttl_ms: Option<u64>,
    /// What happens to a row that cannot be read or computed.
    pub on_error: ErrorPolicy,
    /// The name of the next pipeline.
    pub name: Option<String>,
    /// The text of the values that were set.
    written: BTreeMap<&'static str, String>,
    /// The chains of `OVER` frames in a saved plan.
    pub(super) frames: Vec<Vec<Frame>>,
    /// The tables that skip JSON arrays in a saved plan, each with the option that says so.
    skipping_arrays: BTreeSet<(String, &'static str)>,
    pub writers: Writers,
    /// Whether comparisons with `NOW()` change as time passes.
    pub follows_clock: bool,
}

impl Settings {
    /// Makes the choices that a saved plan made, so that its state fits.
    pub fn follow(&mut self, saved: &Plan) {
        self.writers.follow(saved);
        let is_marked = |scan: &Scan| changelog::is_marked(&scan.table) && changelog::is_captured(&scan.table);
        let has_marks = saved.nodes.iter().any(|node| matches!(&node.op, Op::Scan(scan) if is_marked(scan)));
        for node in &saved.nodes {
            let mut chain = node.inputs.first().and_then(|input| self.frames.get(*input)).cloned().unwrap_or_default();
            match &node.op {
                Op::Over(over) => chain.push(over.frame),
                Op::Calc { .. } => {}
                Op::Scan(Scan { table, .. }) => {
                    for (ignores_errors, reads_arrays) in ARRAY_OPTIONS {
                        let is =
                            |option, value| table.options.get(option).is_some_and(|it| it.eq_ignore_ascii_case(value));
                        if is(ignores_errors, "true") && is(reads_arrays, "false") {
                            self.skipping_arrays.insert((table.name.clone(), reads_arrays));
                        }
                    }
                    if changelog::is_captured(table) && !has_marks {
                        self.written.entry(CDC_DUPLICATES).or_insert_with(|| "false".to_owned());
                    }
                }
                _ => chain.clear(),
            }
            self.frames.push(chain);
        }
    }

    /// The session's time zone, unless it is UTC.
    pub fn zone(&self) -> Option<Zone> {
        Zone::named(self.written.get(TIME_ZONE)?).filter(|zone| *zone != Zone::UTC)
    }

    /// The settings that decide a plan's nodes, each as a name and a value. A job can change all others as it continues.
    pub fn that_shape_nodes(&self) -> [(&'static str, String); 3] {
        let idle_ms = self.written.get(IDLE_TIMEOUT).and_then(|text| duration_ms(text));
        [
            // Unset is not `true`: it takes the choice of a saved plan.
            (CDC_DUPLICATES, self.written.get(CDC_DUPLICATES).cloned().unwrap_or_default()),
            (IDLE_TIMEOUT, idle_ms.map(|ms| ms.to_string()).unwrap_or_default()),
            (TIME_ZONE, self.zone().map(|zone| zone.to_string()).unwrap_or_default()),
        ]
    }

    /// A saved plan with the settings that a job can change as it continues.
    pub fn apply_to(&self, saved: &Plan) -> Plan {
        Plan { state_ttl_ms: self.state_ttl_ms, on_error: self.on_error, ..saved.clone() }
    }

    /// Whether statements read their input once, and give only final rows.
    pub fn is_batch(&self) -> bool {
        self.written.get(MODE).is_some_and(|mode| mode == "batch")
    }

    /// Whether the session has asked for a job.
    pub fn wants_job(&self) -> bool {
        self.name.is_some() || self.written.get(MODE).is_some_and(|mode| mode == "streaming")
    }

    /// Changes a setting.
    pub fn set(&mut self, key: &str, value: &str) -> Result<()> {
        let bad = |remedy: &str| refuse(format!("'{value}' is not a valid value of '{key}'"), remedy);
        match key {
            STATE_TTL => {
                let ttl = duration_ms(value).ok_or_else(|| bad("write a duration such as '30 min' or '7 d'"))?;
                self.state_ttl_ms = (ttl > 0).then_some(ttl);
                self.written.insert(STATE_TTL, value.to_owned());
            }
            IDLE_TIMEOUT => {
                duration_ms(value).ok_or_else(|| bad("write a duration such as '1 min'"))?;
                self.written.insert(IDLE_TIMEOUT, value.to_owned());
            }
            CDC_DUPLICATES => {
                let is_on: bool = value.to_ascii_lowercase().parse().map_err(|_| bad("use 'true' or 'false'"))?;
                self.written.insert(CDC_DUPLICATES, is_on.to_string());
            }
            ON_ERROR => {
                self.on_error = match value {
                    "stop" => ErrorPolicy::Stop,
                    "dead-letter" => ErrorPolicy::DeadLetter,
                    _ => return Err(bad("use 'stop' or 'dead-letter'")),
                };
                self.written.insert(ON_ERROR, value.to_owned());
            }
            NAME => self.name = Some(value.to_owned()).filter(|name| !name.is_empty()),
            TIME_ZONE => {
                let zone = if value == "default" { Some(Zone::UTC) } else { Zone::named(value) };
                let zone =
                    zone.ok_or_else(|| bad("use a name such as 'Europe/Berlin', or an offset such as 'GMT+05:30'"))?;
                self.written.insert(TIME_ZONE, if zone == Zone::UTC { "UTC" } else { value }.to_owned());
            }
            MODE if ["streaming", "batch"].contains(&&*value.to_lowercase()) => {
                self.written.insert(MODE, value.to_lowercase());
            }
            MODE => return Err(bad("use 'streaming' or 'batch'")),
            _ if IGNORED.iter().any(|prefix| key.starts_with(prefix)) => {}
            _ => {
                return Err(unknown(
                    "setting",
                    key,
                    [STATE_TTL, IDLE_TIMEOUT, CDC_DUPLICATES, ON_ERROR, NAME, TIME_ZONE, MODE],
                ));
            }
        }
        Ok(())
    }

    /// Restores the default of one setting, or of all.
    pub fn reset(&mut self, key: Option<&str>) {
        match key {
            None => *self = Settings::default(),
            Some(STATE_TTL) => self.state_ttl_ms = None,
            Some(ON_ERROR) => self.on_error = ErrorPolicy::default(),
            Some(NAME) => self.name = None,
            Some(_) => {}
        }
        self.written.retain(|written, _| Some(*written) != key);
    }

    /// The plan that runs these nodes with these settings.
    pub(super) fn plan(&self, mut nodes: Vec<Node>) -> Plan {
        let idle_ms = self.written.get(IDLE_TIMEOUT).and_then(|text| duration_ms(text));
        for node in &mut nodes {
            zones::tidy(&mut node.op);
            node.columns.iter_mut().for_each(|column| column.details = Details::default());
            if let Op::Scan(Scan { table, .. }) = &mut node.op {
                self.keep_skipping_arrays(table);
            }
            if let (Op::Scan(scan @ Scan { watermark: Some(_), .. }), Some(ms)) = (&mut node.op, idle_ms) {
                scan.table.options.entry("scan.watermark.idle-timeout".to_owned()).or_insert(format!("{ms} ms"));
            }
        }
        nodes = changelogs::normalize(nodes, self.written.get(CDC_DUPLICATES).is_none_or(|is_on| is_on == "true"));
        self.writers.assign(&mut nodes);
        Plan { format: FORMAT, nodes, state_ttl_ms: self.state_ttl_ms, on_error: self.on_error }
    }

    /// Reading arrays would change the numbers of a saved job's events, by which a replay drops duplicates.
    fn keep_skipping_arrays(&self, table: &mut Table) {
        for (ignores_errors, reads_arrays) in ARRAY_OPTIONS {
            let is_lenient = table.options.get(ignores_errors).is_some_and(|it| it.eq_ignore_ascii_case("true"));
            if !is_lenient {
                continue;
            }
            if table.options.get(reads_arrays).is_some_and(|it| it.eq_ignore_ascii_case("true")) {
                // It is the default, and a converted plan lacks it too, so that the two compare as equal.
                table.options.remove(reads_arrays);
            } else if self.skipping_arrays.contains(&(table.name.clone(), reads_arrays)) {
                table.options.entry(reads_arrays.to_owned()).or_insert_with(|| "false".to_owned());
            }
        }
    }

    /// The settings and their values.
    pub fn list(&self) -> Vec<(String, String)> {
        let written = |key, default: &'static str| self.written.get(key).map_or(default, String::as_str);
        let settings = [
            (MODE, written(MODE, "streaming")),
            (NAME, self.name.as_deref().unwrap_or_default()),
            (ON_ERROR, written(ON_ERROR, "stop")),
            (CDC_DUPLICATES, written(CDC_DUPLICATES, "true")),
            (IDLE_TIMEOUT, written(IDLE_TIMEOUT, "0")),
            (STATE_TTL, written(STATE_TTL, "0")),
            (TIME_ZONE, written(TIME_ZONE, "UTC")),
        ];
        settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
    }
}

/// Reads Flink's form of a duration. A bare number is milliseconds.
fn duration_ms(text: &str) -> Option<u64> {
    let text = text.trim();
    let (number, unit) = text.split_at(text.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(text.len()));
    let unit: u64 = match unit.trim().to_lowercase().as_str() {
        "" | "ms" | "milli" | "millis" | "millisecond" | "milliseconds" => 1,
        "s" | "sec" | "secs" | "second" | "seconds" => 1_000,
        "m" | "min" | "minute" | "minutes" => 60_000,
        "h" | "hour" | "hours" => 3_600_000,
        "d" | "day" | "days" => 86_400_000,
        _ => return None,
    };
    // Operators add it to timestamps.
    number.parse::<u64>().ok()?.checked_mul(unit).filter(|ms| *ms < 1 << 53)
}
