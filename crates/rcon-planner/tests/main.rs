//! Tests of the planner against the real state machine.
