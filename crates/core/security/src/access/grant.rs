//! Roles, and the grants that give them on the grid, on maps or on pipelines.

use super::problem::quoted;
use super::{Problem, ProblemKind};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The longest name of a map or pipeline.
const MAX_NAME_BYTES: usize = 128;

/// What a caller may do. Each role includes the lower ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Reads data.
    Read,
    /// Changes data.
    Write,
    /// Changes the resource itself.
    Admin,
}

impl Role {
    /// Its name in a grant.
    pub fn name(self) -> &'static str {
        match self {
            Role::Read => "read",
            Role::Write => "write",
            Role::Admin => "admin",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// What a role is needed on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    /// The whole grid: only a grid-wide grant will do.
    Grid,
    /// Anything: a grant on one map or pipeline will do.
    Any,
    /// A map.
    Map(&'a str),
    /// A pipeline.
    Pipeline(&'a str),
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Resource::Grid | Resource::Any => f.write_str("grid"),
            Resource::Map(name) => write!(f, "map:{name}"),
            Resource::Pipeline(name) => write!(f, "pipeline:{name}"),
        }
    }
}

/// A name, or a prefix followed by `*`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Pattern(String);

impl Pattern {
    fn parse(text: &str) -> Option<Self> {
        let name = text.strip_suffix('*').unwrap_or(text);
        let is_name =
            name.len() <= MAX_NAME_BYTES && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:".contains(c));
        (is_name && !text.is_empty()).then(|| Pattern(text.to_owned()))
    }

    fn matches(&self, name: &str) -> bool {
        self.0.strip_suffix('*').map_or(self.0 == name, |prefix| name.starts_with(prefix))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    Grid,
    Map(Pattern),
    Pipeline(Pattern),
}

/// A role on some resources: `ROLE`, `ROLE:map:PATTERN` or `ROLE:pipeline:PATTERN`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Grant {
    scope: Scope,
    role: Role,
}

impl Grant {
    /// The grant `admin`, which allows everything.
    pub const ADMIN: Grant = Grant { scope: Scope::Grid, role: Role::Admin };

    /// Whether it gives a role on a resource.
    pub fn allows(&self, role: Role, resource: Resource<'_>) -> bool {
        self.role >= role
            && match (&self.scope, resource) {
                (Scope::Grid, _) | (_, Resource::Any) => true,
                (Scope::Map(pattern), Resource::Map(name)) => pattern.matches(name),
                (Scope::Pipeline(pattern), Resource::Pipeline(name)) => pattern.matches(name),
                _ => false,
            }
    }

    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(3, ':');
        let name = parts.next()?;
        let role = [Role::Read, Role::Write, Role::Admin].into_iter().find(|role| role.name() == name)?;
        let scope = match (parts.next(), parts.next()) {
            (None, _) => Scope::Grid,
            (Some("map"), Some(pattern)) => Scope::Map(Pattern::parse(pattern)?),
            (Some("pipeline"), Some(pattern)) => Scope::Pipeline(Pattern::parse(pattern)?),
            _ => return None,
        };
        Some(Grant { scope, role })
    }
}

impl FromStr for Grant {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self, Problem> {
        Grant::parse(text).ok_or_else(|| {
            let remedy = "use read, write or admin for the whole grid, or add :map:NAME or :pipeline:NAME, where NAME \
                          may end in *";
            Problem::new(ProblemKind::Invalid, format!("{} is not a grant", quoted(text)), remedy)
        })
    }
}

impl TryFrom<String> for Grant {
    type Error = Problem;

    fn try_from(text: String) -> Result<Self, Problem> {
        text.parse()
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.scope {
            Scope::Grid => write!(f, "{}", self.role),
            Scope::Map(pattern) => write!(f, "{}:map:{}", self.role, pattern.0),
            Scope::Pipeline(pattern) => write!(f, "{}:pipeline:{}", self.role, pattern.0),
        }
    }
}

impl From<Grant> for String {
    fn from(grant: Grant) -> String {
        grant.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::Resource::{Any, Grid, Map, Pipeline};
    use super::Role::{Admin, Read, Write};
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_grant_allows_its_role_and_the_lower_ones_on_its_resources() {
        let cases = [
            ("write", Write, Grid, true),
            ("write", Read, Pipeline("p"), true),
            ("write", Admin, Map("m"), false),
            ("write:map:or*", Write, Map("orders"), true),
            ("write:map:or*", Read, Map("or"), true),
            ("write:map:or*", Read, Map("o"), false),
            ("write:map:or*", Read, Map("for"), false),
            ("write:map:or*", Read, Pipeline("orders"), false),
            ("write:map:or*", Write, Any, true),
            ("write:map:or*", Admin, Any, false),
            ("read:map:a:b", Read, Map("a:b"), true),
            ("read:map:orders", Read, Map("orders2"), false),
            ("admin:map:*", Admin, Map("m"), true),
            ("admin:map:*", Read, Grid, false),
            ("admin:pipeline:p", Admin, Pipeline("p"), true),
            ("admin:pipeline:p", Read, Map("p"), false),
        ];
        for (text, role, resource, expected) in cases {
            let grant: Grant = text.parse().unwrap();
            assert_eq!(grant.allows(role, resource), expected, "{text}: {role} on {resource:?}");
        }
    }

    #[test]
    fn malformed_grants_are_refused() {
        let long = format!("read:map:{}", "a".repeat(129));
        for text in
            ["", "Admin", "read:", "read:map", "read:map:", "read:table:t", "read:map:a*b", "read:map:**", &long]
        {
            assert_eq!(text.parse::<Grant>().unwrap_err().kind, ProblemKind::Invalid, "{text}");
        }
    }

    proptest! {
        #[test]
        fn a_grant_prints_as_it_was_written(text in "(read|write|admin)(:(map|pipeline):[a-z:*]{0,4})?|\\PC{0,20}") {
            if let Ok(grant) = text.parse::<Grant>() {
                prop_assert_eq!(grant.to_string(), text);
            }
        }
    }
}
