//! `CONFIG`. A parameter has an effect, or is tuning that has no meaning here, or can only be set to what it is.

use super::{Host, Session};
use crate::args::{Fail, Result, ensure, is, shown, unknown_subcommand, word, wrong_arity};
use crate::glob;
use crate::hub::NOTIFICATIONS;
use crate::limits::{DATABASES, MAX_STRING_BYTES};
use crate::notifications::Classes;
use crate::reply::{OK, Reply};
use bytes::Bytes;
use std::sync::atomic::Ordering;

/// The only tuning that has an effect: `~` trims streams in blocks of so many entries.
const TRIM_BLOCK: &str = "stream-node-max-entries";

/// Redis's encodings, background work and logs, with their defaults. The peer remembers what is set. Names with
/// `listpack` have an older form with `ziplist`.
const TUNING: &[(&str, &str)] = &[
    ("active-expire-effort", "1"),
    ("activedefrag", "no"),
    ("activerehashing", "yes"),
    ("dynamic-hz", "yes"),
    ("hash-max-listpack-entries", "128"),
    ("hash-max-listpack-value", "64"),
    ("hash-max-ziplist-entries", "128"),
    ("hash-max-ziplist-value", "64"),
    ("hll-sparse-max-bytes", "3000"),
    ("hz", "10"),
    ("latency-monitor-threshold", "0"),
    ("lazyfree-lazy-eviction", "no"),
    ("lazyfree-lazy-expire", "no"),
    ("lazyfree-lazy-server-del", "no"),
    ("lazyfree-lazy-user-del", "no"),
    ("lazyfree-lazy-user-flush", "no"),
    ("list-compress-depth", "0"),
    ("list-max-listpack-size", "-2"),
    ("list-max-ziplist-size", "-2"),
    ("rdbcompression", "yes"),
    ("sanitize-dump-payload", "no"),
    ("set-max-intset-entries", "512"),
    ("set-max-listpack-entries", "128"),
    ("set-max-listpack-value", "64"),
    ("slowlog-log-slower-than", "10000"),
    ("slowlog-max-len", "128"),
    ("stop-writes-on-bgsave-error", "yes"),
    ("stream-node-max-bytes", "4096"),
    (TRIM_BLOCK, "100"),
    ("tcp-keepalive", "300"),
    ("zset-max-listpack-entries", "128"),
    ("zset-max-listpack-value", "64"),
    ("zset-max-ziplist-entries", "128"),
    ("zset-max-ziplist-value", "64"),
];

/// Every write is synced, which is at least what any value of these promises. They can be set, and stay as they are.
const DURABILITY: &[(&str, &str)] = &[("appendfsync", "always"), ("appendonly", "yes"), ("save", "")];

const FIXED: &[(&str, &str)] = &[
    ("cluster-enabled", "yes"),
    ("cluster-require-full-coverage", "no"),
    ("maxmemory-policy", "noeviction"),
    ("min-replicas-to-write", "0"),
    ("timeout", "0"),
];

/// The longest value that a peer remembers.
const MAX_VALUE_BYTES: usize = 64;

fn failed(name: &str, why: &str) -> Fail {
    format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {why}").into()
}

impl<H: Host> Session<H> {
    pub(super) async fn config(&mut self, args: &[Bytes]) -> Result<Reply> {
        match (word(&args[1]).as_str(), &args[2..]) {
            ("get", patterns @ [_, ..]) => self.config_get(patterns),
            ("set", pairs @ [_, ..]) if pairs.len().is_multiple_of(2) => self.config_set(pairs).await.map(|()| OK),
            ("resetstat", []) => {
                self.reset_statistics();
                Ok(OK)
            }
            (known @ ("get" | "set" | "resetstat"), _) => Err(wrong_arity(&format!("config|{known}"))),
            _ => Err(unknown_subcommand(args)),
        }
    }

    fn parameters(&self) -> Vec<(&'static str, String)> {
        let mut all =
            Vec::from_iter(["maxclients", "maxmemory", "port"].map(|name| (name, self.host.fact(name).to_string())));
        all.push(("databases", DATABASES.to_string()));
        all.push(("proto-max-bulk-len", MAX_STRING_BYTES.to_string()));
        all.push((NOTIFICATIONS, self.host.hub().notifications().text()));
        let state = self.host.hub().state();
        for &(name, value) in [TUNING, DURABILITY, FIXED].into_iter().flatten() {
            all.push((
                name,
                state.tuning.get(&name.replace("ziplist", "listpack")).map_or(value, String::as_str).to_owned(),
            ));
        }
        all.sort();
        all
    }

    fn config_get(&self, patterns: &[Bytes]) -> Result<Reply> {
        let patterns: Vec<String> = patterns.iter().map(|arg| word(arg)).collect();
        let (mut asked, mut matcher) = (Vec::new(), glob::Matcher::new(&patterns));
        for (name, value) in self.parameters() {
            for pattern in &patterns {
                if matcher.matches(pattern.as_bytes(), name.as_bytes())? {
                    asked.push((name, Reply::bulk(value)));
                    break;
                }
            }
        }
        Ok(Reply::fields(asked))
    }

    /// Sets all or none.
    async fn config_set(&mut self, pairs: &[Bytes]) -> Result<()> {
        let (parameters, mut tuning, mut classes) = (self.parameters(), Vec::new(), None);
        for [name, value] in pairs.as_chunks().0 {
            let unknown = || format!("ERR Unknown option or number of arguments for CONFIG SET - '{}'", shown(name));
            let (name, current) = parameters.iter().find(|known| is(name, known.0)).ok_or_else(unknown)?;
            let is_in = |table: &[(&str, &str)]| table.iter().any(|known| known.0 == *name);
            if *name == NOTIFICATIONS {
                classes = Some(Classes::parse(value).map_err(|why| failed(name, &why.into_text()))?);
            } else if is_in(TUNING) {
                ensure(value.len() <= MAX_VALUE_BYTES, failed(name, "the value is too long"))?;
                tuning.push((name.replace("ziplist", "listpack"), word(value)));
            } else if !is_in(DURABILITY) && !is(value, current) {
                return Err(failed(name, &format!("it is '{current}' here, and CONFIG SET cannot change it")));
            }
        }
        if let Some(classes) = classes {
            self.host.set_notifications(&classes.text()).await?;
        }
        if let Some((_, value)) = tuning.iter().rfind(|each| each.0 == TRIM_BLOCK) {
            let block = value.parse().ok().filter(|block| *block != 100).unwrap_or(0);
            self.host.hub().trim_block.store(block, Ordering::Relaxed);
        }
        self.host.hub().state().tuning.extend(tuning);
        self.host.audit("config-set");
        Ok(())
    }
}
