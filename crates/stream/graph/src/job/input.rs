//! Reads a job's edges.

use super::arguments::{Arguments, Input};
use super::id::Cell;
use super::{EDGES, Id, PushedEdge};
use crate::Edge;
use keystead_files::Files;
use keystead_stream::{Data, Error, Pipeline, Result, Stream};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The counter of the rows that lack an end, and so are no edges.
pub const SKIPPED: &str = "rows_without_an_end";

#[derive(Clone, Serialize, Deserialize)]
struct Ends {
    source: Option<Cell>,
    target: Option<Cell>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Weighted {
    source: Option<Cell>,
    target: Option<Cell>,
    weight: Option<f64>,
}

fn id(cell: Option<Cell>) -> Option<Id> {
    cell.map(|Cell(id)| id)
}

fn field<T: Data>(row: &Map<String, Value>, name: &str) -> Result<Option<T>> {
    let value = row.get(name).ok_or_else(|| {
        let known = Vec::from_iter(row.keys().take(20).map(String::as_str)).join(", ");
        Error::failed(format!("a row has no column {name:?}")).with_remedy(format!("use one of: {known}"))
    })?;
    Option::deserialize(value).map_err(|error| Error::failed(format!("the column {name:?} does not fit: {error}")))
}

fn rows(p: &Pipeline, arguments: &Arguments) -> Stream<PushedEdge> {
    let ([source, target], weight) = (arguments.ends().map(str::to_owned), arguments.options.weight.clone());
    match (&arguments.input, weight) {
        (Input::Files { path, options }, weight) => {
            let mut options = (**options).clone();
            let given = [&arguments.options.source, &arguments.options.target];
            for (at, (field, name)) in [("source", source), ("target", target)].into_iter().enumerate() {
                // Without a header, the columns have numbers.
                let is_numbered = options.no_header && given[at].is_none();
                options.columns.insert(field.to_owned(), if is_numbered { (at + 1).to_string() } else { name });
            }
            options.columns.extend(weight.clone().map(|column| ("weight".to_owned(), column)));
            match weight {
                Some(_) => p
                    .source(EDGES, Files::<Weighted>::new(path, options))
                    .map(|it| (id(it.source), id(it.target), it.weight)),
                None => {
                    p.source(EDGES, Files::<Ends>::new(path, options)).map(|it| (id(it.source), id(it.target), None))
                }
            }
        }
        (Input::Map(map), weight) => p.entries::<Vec<u8>, Map<String, Value>>(EDGES, map).try_map(move |(_, row)| {
            let weight = weight.as_deref().map(|weight| field(&row, weight)).transpose()?;
            Ok((field(&row, &source)?, field(&row, &target)?, weight.flatten()))
        }),
        (Input::Pushed, _) => p.push::<Vec<PushedEdge>>(EDGES).flat_map(|edges| edges),
    }
}

/// Without a column for it, each weight is 1.
pub(super) fn edges(p: &Pipeline, arguments: &Arguments) -> Stream<Edge<Id, f64>> {
    let prefixes = arguments.options.bipartite.then(|| arguments.ends().map(str::to_owned));
    let (has_weights, needs_integers) = (arguments.options.weight.is_some(), arguments.integers);
    let edge = move |(source, target, weight): PushedEdge| -> Result<Option<Edge<Id, f64>>> {
        let Some((mut source, mut target)) = source.zip(target) else { return Ok(None) };
        if let Some([first, second]) = &prefixes {
            (source, target) = (Id::of(&format!("{first}:{source}")), Id::of(&format!("{second}:{target}")));
        }
        if let (true, Id::Text(text), _) | (true, _, Id::Text(text)) = (needs_integers, &source, &target) {
            return Err(Error::failed(format!("the id {text:?} is not an integer")).with_remedy("read the ids as text"));
        }
        let missing =
            || Error::failed(format!("the edge from {source} to {target} has no weight")).with_remedy("give it one");
        let value = if has_weights { weight.ok_or_else(missing)? } else { 1.0 };
        Ok(Some(Edge { source, target, value }))
    };
    let counted = rows(p, arguments).try_map(edge).inspect(|edge, metrics| {
        if edge.is_none() {
            metrics.count(SKIPPED, 1);
        }
    });
    counted.flat_map(|edge| edge)
}
