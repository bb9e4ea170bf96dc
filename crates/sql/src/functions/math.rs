//! Follows in the next commit.

use super::site::{Bound, Site};
use keystead_stream::Result;

pub(super) const NAMES: &str = "";

pub(super) fn bind(site: &Site<'_>) -> Result<Bound> {
    Err(site.mismatch())
}
