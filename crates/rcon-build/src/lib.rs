//! The decisions of an image build: which images a Dockerfile needs, how Buildah is called, and what its output means.
//!
//! Pure: text and messages in, text and messages out. `rcon-agent` runs the program.

pub mod limits;
