//! A host dies or leaves, and the site stays up: volumes, the floating address, and connections.

mod armed;
mod floatctl;
mod floatnode;
mod handover;
mod lease;
mod postgres;
mod proven;
mod resets;
mod restarts;
mod stay;
mod surface;
