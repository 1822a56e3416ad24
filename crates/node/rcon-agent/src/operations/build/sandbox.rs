//! One call of Buildah, in PID and mount namespaces of its own.
//!
//! Its configuration, the build's secrets and its records of working containers are on tmpfs mounts that nothing else sees. So concurrent
//! builds share images and layers, and each can remove all of its own containers.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    process::Stdio,
    thread,
};

use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
};
use rcon_build::{
    Output,
    command::{Call, Paths},
};
use rcon_engine::OciRuntime;
use rcon_proto::v1::build_update::Update;
use rcon_types::Failure;
use tokio::{
    io::AsyncReadExt,
    net::unix::pipe,
    process::{Child, Command},
    runtime::Handle,
};

use super::{
    Buildah, Client, blocking, internal, program, text,
    workspace::{BUSY, Workspace},
};

/// How much output is read at a time.
const PIECE_BYTES: usize = 32 << 10;
/// Buildah notes there which blobs it has seen, whatever storage it uses.
const HOST_STATE: &str = "/var/lib/containers";

/// Calls Buildah for one workspace.
#[derive(Clone)]
pub struct Sandbox {
    pub buildah: Buildah,
    pub workspace: Workspace,
}

impl Sandbox {
    pub fn paths(&self) -> Paths {
        let workspace = &self.workspace;
        Paths {
            storage: text(&workspace.storage().buildah()),
            private: text(&workspace.path("private")),
            temporary: text(&workspace.path("tmp")),
        }
    }

    /// The working directory of every call.
    pub fn layout(&self) -> PathBuf {
        self.workspace.path("layout")
    }

    /// Runs `buildah build`, and passes its output on.
    pub async fn build(&self, call: Call, output: &mut Output, client: &Client) -> Result<(), Failure> {
        self.run(call, output, Some(client), true).await
    }

    /// Runs a command whose output matters only if it fails. `what` is the message then.
    pub async fn call(&self, call: Call, client: Option<&Client>, what: &str) -> Result<(), Failure> {
        let outcome = self.run(call, &mut Output::default(), client, false).await;
        outcome.map_err(|failure| if failure.causes.is_empty() { failure } else { Failure { message: what.to_owned(), ..failure } })
    }

    /// Returns only when all processes have ended, also if the client goes away.
    async fn run(&self, call: Call, output: &mut Output, client: Option<&Client>, is_shown: bool) -> Result<(), Failure> {
        let this = self.clone();
        let (mut child, mut printed) = blocking(move || this.start(&call).map_err(internal("could not start Buildah"))).await?;
        let reading = async {
            let mut buffer = vec![0; PIECE_BYTES];
            loop {
                let read = printed.read(&mut buffer).await.map_err(internal("could not read Buildah's output"))?;
                let shown = if read == 0 { output.finish() } else { output.push(&buffer[..read]) };
                if let Some(client) = client.filter(|_| is_shown && !shown.is_empty()) {
                    client.send(Update::Output(shown.into())).await?;
                }
                if read == 0 {
                    return Ok::<(), Failure>(());
                }
            }
        };
        let read = match client {
            Some(client) => client.unless_gone(reading).await,
            None => reading.await,
        };
        // This closes its standard input.
        let status = child.wait().await.map_err(internal("could not wait for Buildah"))?;
        // Still there, it says that working containers are left.
        let _ = fs::rename(self.workspace.path(BUSY), self.workspace.storage().damage_marker());
        read?;
        if status.success() { Ok(()) } else { Err(output.failure(&format!("Buildah ended with {status}"), self.buildah.version)) }
    }

    /// The namespaces are made by a thread that ends after it has started their first process.
    fn start(&self, call: &Call) -> io::Result<(Child, pipe::Receiver)> {
        let runtime = Handle::current();
        let start = || {
            let _runtime = runtime.enter();
            unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWPID)?;
            // The host's unmounts still arrive, so a long build keeps no volume busy.
            mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_SLAVE, None::<&str>)?;
            let (shim, other) = match self.workspace.engine().oci_runtime() {
                OciRuntime::BuiltIn(path) => (path, None),
                OciRuntime::Other(path) => (PathBuf::new(), Some(text(&path))),
            };
            self.prepare(&self.paths().configuration(other.as_deref()), call)?;
            let (reader, writer) = io::pipe()?;
            let mut command = Command::new("/proc/self/exe");
            command.arg0("rcond").arg("builder").arg(self.workspace.path("")).arg(shim).arg(&self.buildah.program).args(&call.arguments);
            command.env_clear().envs(program::environment()).envs(self.paths().environment()).current_dir(self.layout());
            // A signal to the daemon's process group is not for it.
            command.stdin(Stdio::piped()).stdout(writer.try_clone()?).stderr(writer).process_group(0);
            let printed = pipe::Receiver::from_owned_fd(reader.into())?;
            Ok::<_, io::Error>((command.spawn()?, printed))
        };
        thread::scope(|scope| {
            let thread = thread::Builder::new().name("builder".into()).spawn_scoped(scope, start)?;
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    fn prepare(&self, configuration: &[(String, Vec<u8>)], call: &Call) -> io::Result<()> {
        let (storage, private) = (self.workspace.storage(), self.workspace.path("private"));
        // Buildah copies secrets to the directory of each working container.
        let containers = storage.buildah().join("overlay-containers");
        [&containers, &storage.mounts(), &self.layout()].into_iter().try_for_each(fs::create_dir_all)?;
        let host_state = fs::canonicalize(HOST_STATE).ok();
        let data = fs::canonicalize(&private)?;
        let host_state = host_state.filter(|state| !data.starts_with(state) && !self.buildah.program.starts_with(state));
        [&private, &containers].into_iter().chain(&host_state).try_for_each(|path| mount_tmpfs(path))?;
        for (name, content) in configuration.iter().chain(&call.files) {
            OpenOptions::new().write(true).create_new(true).mode(0o700).open(private.join(name))?.write_all(content)?;
        }
        Ok(())
    }
}

fn mount_tmpfs(path: &Path) -> io::Result<()> {
    Ok(mount(Some("tmpfs"), path, Some("tmpfs"), MsFlags::MS_NOSUID | MsFlags::MS_NODEV, Some("mode=700"))?)
}
