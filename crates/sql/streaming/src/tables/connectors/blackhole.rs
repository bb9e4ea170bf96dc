//! The connector `blackhole`, which discards what is written.

use crate::tables::{Capabilities, Table};
use keystead_connectors::sql::Connector;
use keystead_connectors::sql::sink::{End, Mode, Target};
use keystead_stream::Result;

pub(super) struct Blackhole;

impl Connector for Blackhole {
    fn options(&self, _: &Table) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    fn capabilities(&self, _: &Table) -> Result<Capabilities> {
        Ok(Capabilities { insert: true, accepts_updates: true, ..Capabilities::default() })
    }

    fn target(&self, _: &Table) -> Result<Target> {
        Ok(Target { label: String::new(), mode: Mode::Changes, encode: Box::new(|_, _| Ok(())), end: End::Discard })
    }
}
