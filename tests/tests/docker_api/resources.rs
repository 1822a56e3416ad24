//! Images, networks, volumes and the daemon.
