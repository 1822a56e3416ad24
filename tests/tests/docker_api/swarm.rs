//! Swarm, nodes, services, tasks, secrets and configs.
