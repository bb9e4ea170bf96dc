//! The plans of one peer, by their templates.

use super::{Plan, Template};
use parking_lot::RwLock;
use std::sync::Arc;

/// Beyond either limit, the cache starts again.
const MAX_PLANS: usize = 4_096;
const MAX_TEXT_BYTES: usize = 2 << 20;

/// A version of the metadata, and the plan for it if the statement suits one.
type Entry = (u64, Option<Arc<Plan>>);

/// Plans, and the templates that have none. They hold nothing of the session that made them.
#[derive(Default)]
pub struct Plans(RwLock<(foldhash::HashMap<String, Entry>, usize)>);

impl Plans {
    pub(super) fn get(&self, template: &Template) -> Option<Entry> {
        self.0.read().0.get(&template.key).cloned()
    }

    /// The plan that a template has or has had. It proves that the statement's syntax is valid.
    pub fn last(&self, template: &Template) -> Option<Arc<Plan>> {
        self.get(template)?.1
    }

    /// Notes the outcome of planning under a version of the metadata.
    pub fn insert(&self, template: &Template, version: u64, plan: Option<Arc<Plan>>) {
        let (all, bytes) = &mut *self.0.write();
        if all.len() >= MAX_PLANS || *bytes >= MAX_TEXT_BYTES {
            (*all, *bytes) = Default::default();
        }
        if all.insert(template.key.clone(), (version, plan)).is_none() {
            *bytes += template.key.len();
        }
    }
}
