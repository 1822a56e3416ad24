//! The certificates of routes outside the replicated state: the ACME client, the self-check of a name, and PEM files.
