//! A container's `/etc/hosts`, `/etc/hostname` and `/etc/resolv.conf`, as texts.

use std::{
    fmt::Write as _,
    fs::OpenOptions,
    io::{self, Write as _},
    net::IpAddr,
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

use crate::request::NetworkFiles;

/// The texts of `/etc/hosts` and `/etc/resolv.conf` on this host.
pub(crate) fn network_texts(network: &NetworkFiles) -> (String, String) {
    // A host without these files has no name servers, and no names.
    let of_host = |path: &str| read(path.as_ref()).unwrap_or_default();
    let names = if network.of_host { of_host("/etc/hosts") } else { String::new() };
    (hosts(network, &names), resolv_conf(network, &of_host("/etc/resolv.conf")))
}

/// The text of `/etc/hosts`: loopback as Docker has it, or all that the host has where the container is in its network; then the names.
pub(crate) fn hosts(files: &NetworkFiles, of_host: &str) -> String {
    let mut loopback = String::from("127.0.0.1\tlocalhost\n");
    loopback.extend((!files.without_ipv6).then_some(
        "::1\tlocalhost ip6-localhost ip6-loopback\nfe00::\tip6-localnet\nff00::\tip6-mcastprefix\nff02::1\tip6-allnodes\nff02::2\tip6-allrouters\n",
    ));
    let mut text = if files.of_host { format!("{}\n", of_host.trim_end()) } else { loopback };
    for (address, names) in &files.hosts {
        let _ = writeln!(text, "{address}\t{}", names.join(" "));
    }
    text
}

/// `/etc/hosts` after a change of networks or links. Lines with other names stay: the container may have added them.
pub(crate) fn updated_hosts(files: &NetworkFiles, current: &str) -> String {
    let generated = || files.hosts.iter().map(|(_, names)| names).chain([&files.own_names]).filter(|names| !names.is_empty());
    // `--hostname localhost` must not remove the loopback's line.
    let is_stale = |line: &str| !line.starts_with("127.0.0.1\t") && generated().any(|names| line.split_whitespace().skip(1).eq(names));
    let mut text = current.lines().filter(|line| !is_stale(line)).fold(String::new(), |text, line| text + line + "\n");
    for (address, names) in &files.hosts {
        let line = format!("{address}\t{}", names.join(" "));
        if text.lines().all(|known| known != line) {
            let _ = writeln!(text, "{line}");
        }
    }
    text
}

/// A text file of the system, in any encoding of its comments; `None` if it is missing or longer than 16 MiB, which fits block lists.
pub(crate) fn read(path: &Path) -> Option<String> {
    let bytes = std::fs::File::open(path).and_then(|file| rcon_types::text::read_bytes(file, 16 << 20)).ok()?;
    Some(rcon_types::text::decode_lossy(&bytes))
}

/// The text of `/etc/resolv.conf`; without name servers of its own, the host's, but for those on loopback, which a container in a network
/// of its own cannot reach.
pub(crate) fn resolv_conf(files: &NetworkFiles, of_host: &str) -> String {
    if files.nameservers.is_empty() && (files.of_host || (files.search.is_empty() && files.options.is_empty())) {
        let reachable = |line: &&str| {
            let server = line.split_whitespace().nth(1).filter(|_| line.trim_start().starts_with("nameserver"));
            files.of_host || !server.and_then(|server| server.parse::<IpAddr>().ok()).is_some_and(|server| server.is_loopback())
        };
        return of_host.lines().filter(reachable).fold(String::new(), |text, line| text + line + "\n");
    }
    let mut text = String::new();
    for server in &files.nameservers {
        let _ = writeln!(text, "nameserver {server}");
    }
    for (key, words) in [("search", &files.search), ("options", &files.options)] {
        if !words.is_empty() {
            let _ = writeln!(text, "{key} {}", words.join(" "));
        }
    }
    text
}

/// Writes a file in place: the container has this very file bound over its own.
pub(crate) fn write_in_place(path: &Path, text: &str) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create(true).truncate(false).mode(0o644).open(path)?;
    file.write_all(text.as_bytes())?;
    file.set_len(text.len() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_has_loopback_and_the_names_of_the_networks() {
        let files =
            NetworkFiles { hosts: vec![("10.0.0.2".parse().unwrap(), vec!["web".into(), "abc".into()])], ..NetworkFiles::default() };
        let text = hosts(&files, "192.0.2.1 host");
        assert!(text.starts_with("127.0.0.1\tlocalhost\n") && text.ends_with("10.0.0.2\tweb abc\n"));
    }

    #[test]
    fn an_update_of_hosts_replaces_generated_lines_and_keeps_the_others() {
        let current = "127.0.0.1\tlocalhost\n10.0.0.2\tweb\n192.0.2.1 added\n";
        let mut files = NetworkFiles { own_names: vec!["web".into()], ..NetworkFiles::default() };
        assert_eq!(updated_hosts(&files, current), "127.0.0.1\tlocalhost\n192.0.2.1 added\n");
        files.hosts.push(("10.0.1.2".parse().unwrap(), vec!["web".into()]));
        assert_eq!(updated_hosts(&files, current), "127.0.0.1\tlocalhost\n192.0.2.1 added\n10.0.1.2\tweb\n");
    }

    #[test]
    fn resolv_conf_is_the_networks_or_the_reachable_part_of_the_hosts() {
        let files =
            NetworkFiles { nameservers: vec!["127.0.0.11".parse().unwrap()], options: vec!["ndots:0".into()], ..NetworkFiles::default() };
        assert_eq!(resolv_conf(&files, "nameserver 1.1.1.1"), "nameserver 127.0.0.11\noptions ndots:0\n");
        let host = "search x\nnameserver 127.0.0.53\nnameserver ::1\nnameserver 10.0.0.1\n";
        assert_eq!(resolv_conf(&NetworkFiles::default(), host), "search x\nnameserver 10.0.0.1\n");
        let of_host =
            NetworkFiles { of_host: true, hosts: vec![("10.0.0.9".parse().unwrap(), vec!["db".into()])], ..NetworkFiles::default() };
        assert_eq!(resolv_conf(&of_host, host), host, "on the host's own network its loopback is reached");
        assert_eq!(hosts(&of_host, "127.0.0.1 localhost\n192.0.2.1 h1\n"), "127.0.0.1 localhost\n192.0.2.1 h1\n10.0.0.9\tdb\n");
    }

    #[test]
    fn a_file_is_rewritten_without_becoming_another() {
        use std::os::unix::fs::MetadataExt;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("hosts");
        write_in_place(&path, "long text").unwrap();
        let inode = std::fs::metadata(&path).unwrap().ino();
        write_in_place(&path, "short").unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "short");
        assert_eq!(std::fs::metadata(&path).unwrap().ino(), inode);
    }
}
