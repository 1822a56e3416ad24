//! Releases of stacks: what a deploy writes, its verdict, and what follows a failure.

mod builds;
mod client;
mod handover;
mod images;
mod jobs;
mod problems;
mod protection;
mod releases;
mod seeded;
mod verdicts;
