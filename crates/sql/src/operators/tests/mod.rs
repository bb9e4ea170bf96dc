//! Tests of the operators with one input.
