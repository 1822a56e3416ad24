//! The rights that the tunnel's process keeps.

use std::{fs::DirBuilder, io, os::unix::fs::DirBuilderExt, path::Path, thread};

use rcon_helper::{Allowed, Capability, Files};

use crate::Options;

/// Drops all other rights, before any thread is started. `keys` is the directory of the private key.
///
/// # Errors
/// When the kernel refuses.
pub fn confine(options: &mut Options, keys: &Path) -> io::Result<()> {
    // This reads the files of the cgroup.
    options.processors.get_or_insert_with(|| thread::available_parallelism().map_or(1, usize::from));
    let reserve = options.state_file.with_file_name("../disk-reserve");
    let mut files = vec![(keys, Files::Read), (Path::new("/dev/net/tun"), Files::Write), (&reserve, Files::Write)];
    let sockets = options.wg_socket.iter().chain([&options.control_socket]).map(|socket| (socket, Files::Sockets, 0o755));
    for (file, access, mode) in sockets.chain([(&options.state_file, Files::Write, 0o700), (&options.tap_namespace, Files::Read, 0o755)]) {
        let directory = file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        // A failure is reported when the file is created.
        let _ = DirBuilder::new().recursive(true).mode(mode).create(directory);
        files.push((directory, access));
    }
    // For the overlays' namespace and eBPF, for TAPs and socket buffers, for a low port, and for the priority of the receiving threads.
    let capabilities = &[Capability::SYS_ADMIN, Capability::NET_ADMIN, Capability::NET_BIND_SERVICE, Capability::SYS_NICE];
    rcon_helper::confine(Allowed { root: true, capabilities, files: &files, ..Allowed::default() })
}
