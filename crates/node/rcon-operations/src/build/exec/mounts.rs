//! From the mounts of a `RUN` operation to those of the engine, with the values of secrets and the sockets of SSH agents.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use rcon_build::graph::{Credential, Mount, Permissions, Run};
use rcon_engine::{StepMount, StepMountSource};
use rcon_types::{Failure, FailureKind};

use super::super::ssh::{Access, SshAgents, SshSocket};

/// The files behind a bind or cache mount.
pub enum MountSource {
    /// A path in a stage, an image or a context, which is never written to.
    Layers { layers: Vec<PathBuf>, path: String },
    /// A leased directory of the cache.
    Cache(PathBuf),
}

/// What the client has lent to the build, by id.
pub(super) struct Credentials {
    pub secrets: BTreeMap<String, Bytes>,
    pub ssh: SshAgents,
}

/// The mounts and the environment of one step.
pub(super) struct Resolved {
    pub mounts: Vec<StepMount>,
    pub env: Vec<String>,
    /// They serve until they are dropped.
    pub sockets: Vec<SshSocket>,
}

impl Credentials {
    /// Sockets are created in `scratch`.
    pub fn resolve(&self, run: &Run, sources: Vec<Option<MountSource>>, scratch: &Path) -> Result<Resolved, Failure> {
        let env = run.environment.iter().chain(&run.proxy_environment.0).cloned().collect();
        let mut step = Resolved { mounts: Vec::new(), env, sockets: Vec::new() };
        let mut sources = sources.into_iter();
        for mount in &run.mounts {
            match (mount, sources.next().flatten()) {
                (Mount::Bind { target, read_only, .. }, Some(MountSource::Layers { layers, path })) => {
                    step.mount(target, StepMountSource::Layers { layers, path: path.into() }, *read_only);
                }
                (Mount::Cache(cache), Some(MountSource::Cache(path))) => {
                    step.mount(&cache.target, StepMountSource::Host(path), cache.read_only)
                }
                (Mount::Bind { .. } | Mount::Cache(_), _) => return Err(Failure::new(FailureKind::Internal, "a mount has no source")),
                (Mount::Tmpfs { target, size_bytes, read_only }, _) => {
                    step.mount(target, StepMountSource::Tmpfs { size_bytes: *size_bytes }, *read_only);
                }
                (Mount::Script { target, content }, _) => {
                    step.mount_file(target, content.as_bytes(), Permissions { uid: 0, gid: 0, mode: 0o755 })
                }
                (Mount::Secret(secret), _) => self.add_secret(&mut step, secret)?,
                (Mount::Ssh(agent), _) => self.add_agent(&mut step, agent, scratch)?,
            }
        }
        Ok(step)
    }

    fn add_secret(&self, step: &mut Resolved, secret: &Credential) -> Result<(), Failure> {
        let (id, value) = (&secret.id, self.secrets.get(&secret.id));
        if value.is_none() && secret.required {
            return Err(invalid(format!("secret {id}: not found")).hint("pass it with `--secret id=ID,src=FILE`"));
        }
        if let (Some(target), Some(value)) = (&secret.target, value) {
            step.mount_file(target, value, secret.permissions);
        }
        if let Some(name) = &secret.variable {
            // As in BuildKit, an optional secret that is missing gives an empty variable.
            let text = value.map_or(Ok(""), |value| str::from_utf8(value)).ok().filter(|text| !text.contains('\0'));
            let refusal = || invalid(format!("secret `{id}` is not UTF-8 text, so it cannot be a variable")).hint("mount it as a file");
            step.env.retain(|entry| entry.split('=').next() != Some(name.as_str()));
            step.env.push(format!("{name}={}", text.ok_or_else(refusal)?));
        }
        Ok(())
    }

    fn add_agent(&self, step: &mut Resolved, agent: &Credential, scratch: &Path) -> Result<(), Failure> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let is_forwarded = self.ssh.has(&agent.id);
        if !is_forwarded && agent.required {
            return Err(invalid(format!("no SSH agent is forwarded with the id `{}`", agent.id)).hint("pass it with `--ssh ID[=SOCKET]`"));
        }
        if let Some(target) = agent.target.as_ref().filter(|_| is_forwarded) {
            let path = scratch.join(format!("step-ssh-{}", NEXT.fetch_add(1, Ordering::Relaxed)));
            let Permissions { uid, gid, mode } = agent.permissions;
            step.sockets.push(self.ssh.listen(&agent.id, &path, Access { uid, gid, mode: mode & 0o777 })?);
            step.mount(target, StepMountSource::Host(path), false);
        }
        Ok(())
    }
}

impl Resolved {
    fn mount(&mut self, target: &str, source: StepMountSource, read_only: bool) {
        self.mounts.push(StepMount { target: target.into(), source, read_only });
    }

    fn mount_file(&mut self, target: &str, content: &[u8], Permissions { uid, gid, mode }: Permissions) {
        self.mount(target, StepMountSource::File { content: content.to_vec(), owner: (uid, gid), mode }, true);
    }
}

fn invalid(message: String) -> Failure {
    Failure::new(FailureKind::InvalidArgument, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_replaces_a_variable_unless_it_is_required_and_missing_or_binary() {
        let secrets = [("text".to_owned(), "a=b\n".into()), ("binary".to_owned(), "hunter2\0".into())].into();
        let credentials = Credentials { secrets, ssh: SshAgents::default() };
        for (id, required, expected) in [
            ("text", true, Ok("TOKENS=2 TOKEN=a=b\n")),
            ("absent", false, Ok("TOKENS=2 TOKEN=")),
            ("absent", true, Err("secret absent: not found")),
            ("binary", false, Err("secret `binary` is not UTF-8 text, so it cannot be a variable")),
        ] {
            let permissions = Permissions { uid: 0, gid: 0, mode: 0o400 };
            let secret = Credential { id: id.into(), target: None, variable: Some("TOKEN".into()), required, permissions };
            let run = Run { environment: vec!["TOKEN=1".into(), "TOKENS=2".into()], mounts: vec![Mount::Secret(secret)], ..Run::default() };
            let env = credentials.resolve(&run, vec![None], Path::new("unused")).map(|step| step.env.join(" "));
            assert_eq!(env.as_deref().map_err(|failure| failure.message.as_str()), expected, "{id}");
        }
    }
}
