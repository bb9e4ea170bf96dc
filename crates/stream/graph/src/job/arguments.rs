//! The arguments of the kind `graph-algorithm`, and which of them each algorithm takes.

use super::Id;
use keystead_files::FileOptions;
use keystead_stream::{Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// What a job computes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the names say it")]
pub enum Algorithm {
    Pagerank,
    ConnectedComponents,
    LabelPropagation,
    ShortestPaths,
    TriangleCount,
    Triangles,
    ClusteringCoefficient,
    Degrees,
}

/// The type of a result's column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field {
    /// An id.
    Vertex,
    /// An integer.
    Count,
    /// A floating-point number.
    Number,
}

impl Algorithm {
    /// Each with its name.
    pub const ALL: [(&str, Algorithm); 8] = [
        ("pagerank", Algorithm::Pagerank),
        ("connected-components", Algorithm::ConnectedComponents),
        ("label-propagation", Algorithm::LabelPropagation),
        ("shortest-paths", Algorithm::ShortestPaths),
        ("triangle-count", Algorithm::TriangleCount),
        ("triangles", Algorithm::Triangles),
        ("clustering-coefficient", Algorithm::ClusteringCoefficient),
        ("degrees", Algorithm::Degrees),
    ];

    /// The algorithm with a name, in any case and with `-` or `_`.
    pub fn named(name: &str) -> Option<Algorithm> {
        let name = name.to_lowercase().replace('_', "-");
        Self::ALL.iter().find(|(known, _)| *known == name).map(|(_, algorithm)| *algorithm)
    }

    /// Its name.
    pub fn name(self) -> &'static str {
        Self::ALL[self as usize].0
    }

    /// The columns of its result.
    pub fn columns(self) -> &'static [(&'static str, Field)] {
        const VERTEX: (&str, Field) = ("vertex", Field::Vertex);
        match self {
            Algorithm::Pagerank => &[VERTEX, ("score", Field::Number)],
            Algorithm::ConnectedComponents => &[VERTEX, ("component", Field::Vertex)],
            Algorithm::LabelPropagation => &[VERTEX, ("label", Field::Vertex)],
            Algorithm::ShortestPaths => &[VERTEX, ("distance", Field::Number), ("previous", Field::Vertex)],
            Algorithm::TriangleCount => &[VERTEX, ("triangles", Field::Count)],
            Algorithm::Triangles => &[("a", Field::Vertex), ("b", Field::Vertex), ("c", Field::Vertex)],
            Algorithm::ClusteringCoefficient => &[VERTEX, ("coefficient", Field::Number)],
            Algorithm::Degrees => &[VERTEX, ("out_degree", Field::Count), ("in_degree", Field::Count)],
        }
    }
}

/// Where the edges are.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Input {
    /// In a file, a directory or the matches of a glob.
    Files {
        /// The same on every peer.
        path: PathBuf,
        /// How they are read.
        #[serde(default)]
        options: Box<FileOptions>,
    },
    /// In the objects that are a map's values, such as the rows of a table.
    Map(String),
    /// They are pushed to the source [`EDGES`](super::EDGES), in lists of `[source, target, weight]`.
    Pushed,
}

/// What the algorithms take. Each refuses what it would ignore.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[expect(missing_docs, reason = "docs/GRAPHS.md describes them")]
pub struct Options {
    pub source: Option<String>,
    pub target: Option<String>,
    pub weight: Option<String>,
    pub start: Option<Id>,
    pub undirected: bool,
    pub distinct_edges: bool,
    pub bipartite: bool,
    pub iterations: Option<u32>,
    pub max_iterations: Option<u32>,
    pub damping: Option<f64>,
    pub tolerance: Option<f64>,
    pub blocks: Option<u32>,
}

/// The arguments of a job.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Arguments {
    /// What it computes.
    pub algorithm: Algorithm,
    /// Its edges.
    pub input: Input,
    /// The algorithm's options.
    #[serde(default)]
    pub options: Options,
    /// Whether all ids must be integers, and are numbers in the result. Otherwise they are text there.
    #[serde(default)]
    pub integers: bool,
    /// The map that gets the result. Without one it goes to the subscription [`RESULTS`](super::RESULTS).
    pub into: Option<String>,
    /// The peer whose query the job belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
}

pub(super) fn invalid(cause: impl Into<String>, remedy: &str) -> Error {
    Error::new(ErrorKind::Invalid, cause).with_remedy(remedy)
}

impl Arguments {
    /// The columns of an edge's ends.
    pub fn ends(&self) -> [&str; 2] {
        [self.options.source.as_deref().unwrap_or("source"), self.options.target.as_deref().unwrap_or("target")]
    }

    /// Refuses options that do not fit the algorithm or each other.
    pub fn check(&self) -> Result<()> {
        use Algorithm::{ConnectedComponents, LabelPropagation, Pagerank, ShortestPaths};
        let (options, algorithm) = (&self.options, self.algorithm);
        let specific: [(&str, bool, &[Algorithm]); 6] = [
            ("weight", options.weight.is_some(), &[ShortestPaths]),
            ("start", options.start.is_some(), &[ShortestPaths]),
            ("iterations", options.iterations.is_some(), &[Pagerank, LabelPropagation]),
            ("max_iterations", options.max_iterations.is_some(), &[ConnectedComponents, ShortestPaths]),
            ("damping", options.damping.is_some(), &[Pagerank]),
            ("tolerance", options.tolerance.is_some(), &[Pagerank]),
        ];
        if let Some((name, ..)) = specific.iter().find(|(_, is_set, takers)| *is_set && !takers.contains(&algorithm)) {
            return Err(invalid(format!("{} takes no {name}", algorithm.name()), "leave it out"));
        }
        match &self.input {
            _ if options.iterations.is_some() && options.tolerance.is_some() => {
                Err(invalid("a fixed number of iterations has no tolerance", "leave one of them out"))
            }
            _ if options.bipartite && (self.integers || self.ends()[0] == self.ends()[1]) => Err(invalid(
                "the ids of a bipartite graph are text, from two columns",
                "leave one of these options out",
            )),
            Input::Files { path, .. } if !path.is_absolute() && !keystead_connectors::store::is_shared(path) => {
                Err(invalid(format!("{path:?} is not an absolute path"), "name files that are the same on every peer"))
            }
            Input::Files { options, .. } if options.watch_ms.is_some() => {
                Err(invalid("an algorithm needs input that ends", "do not watch the files"))
            }
            Input::Files { options, .. } => options.validate(),
            _ => Ok(()),
        }
    }
}
