//! Tests of dataflows.
