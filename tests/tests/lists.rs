//! Lists that are larger than one message, and filters that the daemon evaluates.
