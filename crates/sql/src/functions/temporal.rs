//! Follows in the next commit.

use super::site::{Bound, Site};
use keystead_stream::Result;

pub(super) const NAMES: &str = "";

pub(super) fn bind(site: &Site<'_>) -> Result<Bound> {
    Err(site.mismatch())
}

pub(super) fn shift(_: &crate::data::SqlType, _: &crate::data::SqlType) -> Option<fn(i64, Option<i64>) -> Result<crate::data::Value>> {
    None
}
