//! The orchestrator and the scheduler.
