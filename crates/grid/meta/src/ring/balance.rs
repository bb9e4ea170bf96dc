//! Brings loads within bounds with the fewest moves, along shortest chains of moves from a node that is overloaded (or
//! has load to spare) to one that is underloaded (or has capacity).

use super::loads::NodeLoads;
use std::collections::VecDeque;

/// An assignment of movable pieces to nodes.
pub(super) trait Moves {
    /// The load of each node.
    fn scale(&self) -> &NodeLoads;

    /// The first of `wanted`, in their order, that may take a piece from a node.
    fn first(&self, from: usize, wanted: &Wanted) -> Option<usize>;

    /// The nodes accepted by `open` that may take a piece from `from`.
    fn takers(&self, from: usize, open: &dyn Fn(usize) -> bool) -> Vec<usize>;

    /// The best piece to move from one node to another, none of `used`.
    fn best(&self, from: usize, to: usize, used: &[usize]) -> Option<usize>;

    /// Moves a piece that [`Moves::best`] named.
    fn apply(&mut self, piece: usize, from: usize, to: usize);
}

/// Where a chain may end.
pub(super) struct Wanted {
    /// The nodes, the most wanted first.
    pub(super) order: Vec<usize>,
    /// Each node's position in that order.
    pub(super) place: Vec<Option<usize>>,
}

impl Wanted {
    fn new(nodes: usize, order: Vec<usize>) -> Self {
        let mut place = vec![None; nodes];
        order.iter().enumerate().for_each(|(at, node)| place[*node] = Some(at));
        Wanted { order, place }
    }
}

/// One move of a chain.
#[derive(Clone, Copy)]
struct Link {
    piece: usize,
    from: usize,
    to: usize,
}

/// Moves pieces until every load is within its bounds, or no chain of moves helps. Each chain brings one
/// load nearer to its bounds and none away from them, so this comes to an end.
pub(super) fn balance(moves: &mut impl Moves) {
    while let Some(chain) = next_chain(moves) {
        chain.into_iter().for_each(|link| moves.apply(link.piece, link.from, link.to));
    }
}

fn next_chain(moves: &impl Moves) -> Option<Vec<Link>> {
    let scale = moves.scale();
    let over: Vec<usize> = scale.heaviest().filter(|node| scale.is_over(*node)).collect();
    let under: Vec<usize> = scale.lightest().filter(|node| scale.is_under(*node)).collect();
    let room = || scale.lightest().filter(|node| scale.has_room(*node)).collect();
    let spare = || scale.heaviest().filter(|node| scale.can_spare(*node)).collect();
    let from_over = || {
        let relieved = || shortest_chain(moves, over.clone(), under.clone());
        if over.is_empty() { None } else { relieved().or_else(|| shortest_chain(moves, over.clone(), room())) }
    };
    let to_under = || if under.is_empty() { None } else { shortest_chain(moves, spare(), under.clone()) };
    from_over().or_else(to_under)
}

/// Breadth-first from the sources, in their order, to the first target that is reached. No piece is in
/// a chain twice, so that each of its moves is possible whatever the others do.
fn shortest_chain(moves: &impl Moves, sources: Vec<usize>, targets: Vec<usize>) -> Option<Vec<Link>> {
    let nodes = moves.scale().lightest().count();
    if sources.is_empty() || targets.is_empty() {
        return None;
    }
    let wanted = Wanted::new(nodes, targets);
    let mut came_by: Vec<Option<Link>> = vec![None; nodes];
    let mut seen = vec![false; nodes];
    sources.iter().for_each(|source| seen[*source] = true);
    let mut queue = VecDeque::from(sources);
    while let Some(from) = queue.pop_front() {
        let chain: Vec<Link> = std::iter::successors(came_by[from], |link| came_by[link.from]).collect();
        let used: Vec<usize> = chain.iter().map(|link| link.piece).collect();
        let link = |to| moves.best(from, to, &used).map(|piece| Link { piece, from, to });
        let whole = |last: Link| Some(std::iter::once(last).chain(chain.iter().copied()).collect());
        if let Some(last) = moves.first(from, &wanted).and_then(link) {
            return whole(last);
        }
        for last in moves.takers(from, &|node| !seen[node]).into_iter().filter_map(link) {
            if wanted.place[last.to].is_some() {
                return whole(last);
            }
            seen[last.to] = true;
            came_by[last.to] = Some(last);
            queue.push_back(last.to);
        }
    }
    None
}
