//! Tests of the planner against the real state machine and model agents, as one program.

mod dependencies;
mod devices;
mod directories;
mod finished_work;
mod harness;
mod jobs;
mod nodes;
mod outdated;
mod parsing;
mod pins;
mod policy;
mod rejections;
mod repeated_moves;
mod restarts;
mod rollback_target;
mod scaling;
mod scheduling;
mod sidecars;
mod simulation;
mod update_progress;
mod updates;
mod volume_binds;
mod volume_commands;
mod volume_groups;
mod volume_identity;
mod volumes;
