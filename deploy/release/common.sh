# shellcheck shell=bash
# Sourced in the root of the repository.

manifest_value() { sed -n "/^\[workspace.package\]/,/^\[/s/^$1 = \"\(.*\)\"/\1/p" Cargo.toml; }

# Where the files of this version are published. Empty while `repository` in Cargo.toml is a placeholder.
release_url() {
    local repository
    repository=$(manifest_value repository)
    [[ $repository == *.invalid/* ]] || echo "$repository/releases/download/v$(manifest_value version)"
}
