//! Two state machines in a seeded simulation of WireGuard, relays and Linux NAT routers. All times are simulated.

mod connecting;
mod failures;
mod messages;
mod router;
mod world;
