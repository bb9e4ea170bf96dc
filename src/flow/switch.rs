//! Temporary: `KS_OFF=lull,watch,window` turns heuristics off, so that their effect can be measured.

use std::sync::LazyLock;

static OFF: LazyLock<String> = LazyLock::new(|| std::env::var("KS_OFF").unwrap_or_default());

pub(crate) fn is_off(heuristic: &str) -> bool {
    !OFF.is_empty() && OFF.split(',').any(|name| name == heuristic)
}
