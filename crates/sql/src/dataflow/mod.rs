//! Builds a pipeline's dataflow from a plan.
