//! What `INFO` reports about commands. Each connection counts on its own, and adds that to its peer's totals.

use std::collections::BTreeMap;

/// Scripts can invent error codes.
const MAX_ERROR_CODES: usize = 128;

#[derive(Clone, Copy, Default)]
pub(crate) struct Calls {
    pub run: u64,
    /// Those of `run` that ended with an error.
    pub failed: u64,
    pub rejected: u64,
}

#[derive(Default)]
pub(crate) struct Statistics {
    pub connections: u64,
    pub commands: u64,
    pub hits: u64,
    pub misses: u64,
    pub errors: u64,
    pub by_command: BTreeMap<&'static str, Calls>,
    pub by_error: BTreeMap<String, u64>,
}

impl Statistics {
    /// Counts an encoded error.
    pub(crate) fn add_error(&mut self, reply: &[u8]) {
        self.errors += 1;
        let code = reply[1..].iter().take(32).take_while(|byte| byte.is_ascii_alphanumeric() || **byte == b'_');
        self.add_code(code.map(|byte| *byte as char).collect(), 1);
    }

    fn add_code(&mut self, code: String, count: u64) {
        if self.by_error.len() < MAX_ERROR_CODES || self.by_error.contains_key(&code) {
            *self.by_error.entry(code).or_default() += count;
        }
    }

    /// Moves the counts of a connection here.
    pub(crate) fn absorb(&mut self, other: &mut Statistics) {
        self.commands += std::mem::take(&mut other.commands);
        self.hits += std::mem::take(&mut other.hits);
        self.misses += std::mem::take(&mut other.misses);
        self.errors += std::mem::take(&mut other.errors);
        // Popping keeps the map's memory for the next command.
        while let Some((name, calls)) = other.by_command.pop_first() {
            let total = self.by_command.entry(name).or_default();
            total.run += calls.run;
            total.failed += calls.failed;
            total.rejected += calls.rejected;
        }
        while let Some((code, count)) = other.by_error.pop_first() {
            self.add_code(code, count);
        }
    }
}
