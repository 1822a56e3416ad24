//! Operations on containers.

pub mod caretaker;
pub mod confinement;
pub mod life;
pub mod places;
pub mod ports;
pub mod starter;
pub mod stats;
pub mod view;
