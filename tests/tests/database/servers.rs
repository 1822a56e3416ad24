//! Watches the database servers without asking rcon.
//!
//! All hosts of a lab share a kernel. Each server and its children hold a lock on one file of the lab's directory, so one that starts while
//! another still runs, on any host and however briefly, finds it taken. Servers report through a FIFO, which lets the mount be read-only:
//! a writable one would give rcon another reason to keep them apart.

use std::{
    fs::{self, File},
    io::{ErrorKind, Read},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use nix::{fcntl::OFlag, sys::stat::Mode, unistd::mkfifo};

/// Without the volume it fails, as an application does that misses its data.
const ENTRYPOINT: &str = r#"[ -d /data ] || exit 1
exec 9</watch/lock
flock -n 9 && lock=alone || lock=second
[ -s "$PGDATA/PG_VERSION" ] && volume=data || volume=empty
echo "$lock $volume $TASK" >/watch/starts
exec postgres-entrypoint postgres
"#;

pub struct Servers {
    directory: PathBuf,
    fifo: File,
    /// One line for each start.
    starts: String,
}

impl Servers {
    pub fn watch(lab_directory: &Path) -> Self {
        let directory = lab_directory.join("watch");
        fs::create_dir(&directory).unwrap();
        fs::write(directory.join("lock"), "").unwrap();
        fs::write(directory.join("entrypoint"), ENTRYPOINT).unwrap();
        mkfifo(&directory.join("starts"), Mode::S_IRUSR | Mode::S_IWUSR).unwrap();
        let fifo = File::options().read(true).write(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(directory.join("starts")).unwrap();
        Self { directory, fifo, starts: String::new() }
    }

    /// The end of `service create`: the mounts, the image and its command.
    pub fn arguments(&self) -> String {
        format!(
            "--mount src=data,dst=/data --env PGDATA=/data/db --env TASK={{{{.Node.Hostname}}}}/{{{{.Task.ID}}}} \
             --mount 'type=bind,src={},dst=/watch,readonly' postgres sh /watch/entrypoint",
            self.directory.display()
        )
    }

    /// Each server so far was the only one, and only the first found an empty volume.
    pub fn assert_each_was_alone_with_the_data(&mut self, when: &str) {
        let end = self.fifo.read_to_string(&mut self.starts).unwrap_err();
        assert_eq!(end.kind(), ErrorKind::WouldBlock);
        let starts = &self.starts;
        assert!(starts.starts_with("alone empty "), "the first server has not reported {when}:\n{starts}");
        assert!(starts.lines().all(|start| start.starts_with("alone ")), "two servers ran {when}:\n{starts}");
        assert!(starts.lines().skip(1).all(|start| start.contains(" data ")), "a server got an empty volume {when}:\n{starts}");
    }

    /// Whether a server holds the lock. Only for a time at which none can start, as that one might find this probe.
    pub fn is_locked(&self) -> bool {
        File::open(self.directory.join("lock")).unwrap().try_lock().is_err()
    }

    pub fn starts(&self) -> usize {
        self.starts.lines().count()
    }
}
