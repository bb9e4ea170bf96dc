//! Iteration, graph algorithms and live graphs, as stages of a [pipeline](crate::stream). `docs/GRAPHS.md` is the guide.

pub use keystead_graph::{
    Degrees, Edge, Graph, Greatest, Iterate, Iteration, Least, Limit, LiveGraph, Neighbours, PageRank, Rounds, Route,
    Superstep, Total, Triangles, Triplet, Vertex, VertexProgram,
};
