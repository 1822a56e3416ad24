//! `RUN`: its environment, and the defaults of its mounts.

use rcon_types::Failure;

use super::{
    builder::{Effect, StageBuilder, split_variable},
    paths,
};
use crate::{
    excerpt,
    graph::{CacheMount, Credential, Mount, Network, Operation, Origin, Permissions, Run, Selection, Unkeyed},
    invalid,
    syntax::{self, MountFlag, MountKind, SCRIPT_DIRECTORY},
};

/// BuildKit's, as programs write it into the files that they generate.
const HOSTNAME: &str = "buildkitsandbox";
/// Build arguments that every step gets without `ARG`, in upper and lower case.
const PROXY_VARIABLES: [&str; 5] = ["HTTP_PROXY", "HTTPS_PROXY", "FTP_PROXY", "NO_PROXY", "ALL_PROXY"];
const AGENT_VARIABLE: &str = "SSH_AUTH_SOCK";

impl StageBuilder<'_, '_> {
    pub fn run(&mut self, syntax::Run { command, script, mounts, network }: &syntax::Run) -> Result<Effect, Failure> {
        let planner = self.stages.planner;
        let arguments = self.arguments(command)?;
        if arguments.is_empty() {
            return Err(invalid("RUN needs a command"));
        }
        let mut mounts = self.mounts(mounts)?;
        if let Some(script) = script {
            let target = format!("{SCRIPT_DIRECTORY}/{}", paths::inline_name(&script.name)?);
            mounts.push(Mount::Script { target, content: script.content.clone() });
        }
        let declared = self.state.scope.declared();
        let prefix = if declared.is_empty() { String::new() } else { format!("|{} {} ", declared.len(), declared.join(" ")) };
        let history = format!("RUN {prefix}{} # buildkit", arguments.join(" "));
        let (environment, proxy_environment) = self.environment(&mounts)?;
        let run = Run {
            arguments,
            environment,
            proxy_environment,
            working_directory: self.absolute(".")?,
            user: self.defaults().user.clone(),
            hostname: planner.argument("BUILDKIT_SANDBOX_HOSTNAME").unwrap_or(HOSTNAME).to_owned(),
            network: match network {
                syntax::Network::Default => Network::Default,
                syntax::Network::None => Network::None,
                syntax::Network::Host => Network::Host,
            },
            platform: self.state.configuration.platform().to_string(),
            settings_digest: planner.settings.digest(&mounts),
            mounts,
        };
        self.stages.budget.charge_strings(run.proxy_environment.0.iter().chain([&run.user, &run.hostname, &run.platform]))?;
        Ok(Effect::step(history, Operation::Run(run)))
    }

    /// The variables in the cache key, and the proxy variables that the Dockerfile does not mention.
    fn environment(&self, mounts: &[Mount]) -> Result<(Vec<String>, Unkeyed<Vec<String>>), Failure> {
        let mut scope = self.state.scope.fork()?;
        let socket = mounts.iter().find_map(|mount| if let Mount::Ssh(agent) = mount { agent.target.as_ref() } else { None });
        if let Some(socket) = socket.filter(|_| scope.value(AGENT_VARIABLE).is_none()) {
            scope.set(AGENT_VARIABLE, socket)?;
        }
        let (arguments, mut proxies) = (&self.stages.planner.arguments, Vec::new());
        self.stages.budget.charge(arguments.len())?;
        for upper in PROXY_VARIABLES {
            let given = arguments.iter().rfind(|(name, value)| name.eq_ignore_ascii_case(upper) && !value.is_empty());
            let Some((_, value)) = given else { continue };
            for name in [upper, &upper.to_ascii_lowercase()] {
                if scope.value(name).is_some() {
                    scope.set(name, value)?;
                } else {
                    proxies.push(format!("{name}={value}"));
                }
            }
        }
        let environment = scope.environment();
        if let Some(variable) = environment.iter().find(|variable| variable.starts_with('=') || variable.contains('\0')) {
            return Err(invalid(format!("the variable `{}` has an empty name or a NUL byte", excerpt(split_variable(variable).0))));
        }
        Ok((environment, Unkeyed(proxies)))
    }

    fn mounts(&mut self, flags: &[MountFlag]) -> Result<Vec<Mount>, Failure> {
        let (mut mounts, mut agents) = (Vec::new(), 0);
        for flag in flags {
            let size =
                |mount: &syntax::Mount| [&mount.source, &mount.target, &mount.id].into_iter().chain(&mount.env).map(String::len).sum();
            let mount = self.state.scope.expand(|expander| flag.resolve(expander), size)?;
            let from = flag.from.as_ref().map(|from| self.stages.named_origin(from, self.index)).transpose()?;
            let read_only = mount.read_only;
            mounts.push(match mount.kind {
                MountKind::Bind => {
                    let input = self.input(from.unwrap_or(Origin::Context), Selection::literal(paths::absolute("/", &mount.source)))?;
                    Mount::Bind { target: self.mount_point(&mount.target)?, input, read_only }
                }
                MountKind::Cache => Mount::Cache(self.cache(&mount, from)?),
                MountKind::Tmpfs => {
                    let size_bytes = mount.size_bytes.filter(|bytes| *bytes != 0);
                    Mount::Tmpfs { target: self.mount_point(&mount.target)?, size_bytes, read_only }
                }
                MountKind::Secret => Mount::Secret(self.secret(&mount)?),
                MountKind::Ssh => {
                    agents += 1;
                    Mount::Ssh(self.agent(&mount, agents - 1)?)
                }
            });
        }
        Ok(mounts)
    }

    fn cache(&mut self, mount: &syntax::Mount, from: Option<Origin>) -> Result<CacheMount, Failure> {
        let source = paths::absolute("/", &mount.source);
        let seed = match from {
            None if source != "/" => return Err(invalid("the `source` of a cache mount needs `from`").hint("name a cache with `id`")),
            // An owner or a mode asks for a new, empty directory.
            Some(origin) if source != "/" || mount.uid.or(mount.gid).or(mount.mode).is_none() => {
                Some(self.input(origin, Selection::literal(source))?)
            }
            _ => None,
        };
        // A relative target names the same cache in every working directory.
        let default_id = paths::absolute("/", &mount.target).split_off(usize::from(!mount.target.starts_with('/')));
        let id = first_set([&mount.id, &default_id]);
        let id = self.stages.planner.argument("BUILDKIT_CACHE_MOUNT_NS").map_or_else(|| id.to_owned(), |space| format!("{space}/{id}"));
        self.stages.budget.charge(id.len())?;
        let target = self.mount_point(&mount.target)?;
        Ok(CacheMount { target, id, sharing: mount.sharing, read_only: mount.read_only, permissions: permissions(mount, 0o755), seed })
    }

    fn secret(&self, mount: &syntax::Mount) -> Result<Credential, Failure> {
        let id = first_set([&mount.source, &mount.id, paths::base_name(&mount.target)]).to_owned();
        if id.is_empty() {
            return Err(invalid("a secret mount needs an `id` or a `target`"));
        }
        let default_target = format!("/run/secrets/{}", paths::base_name(&id));
        let is_file = mount.env.is_none() || !mount.target.is_empty();
        let target = is_file.then(|| self.mount_point(first_set([&mount.target, &default_target]))).transpose()?;
        if let Some(name) = mount.env.as_ref().filter(|name| name.is_empty() || name.contains(['=', '\0'])) {
            return Err(invalid(format!("`env={}` of a secret mount is not the name of a variable", excerpt(name))));
        }
        Ok(Credential { id, target, variable: mount.env.clone(), required: mount.required, permissions: permissions(mount, 0o400) })
    }

    /// `number` counts the step's SSH mounts from 0.
    fn agent(&self, mount: &syntax::Mount, number: usize) -> Result<Credential, Failure> {
        if !mount.source.is_empty() {
            return Err(invalid("an SSH mount has no `source`").hint("name the agent with `id`"));
        }
        Ok(Credential {
            id: first_set([&mount.id, "default"]).to_owned(),
            target: Some(self.mount_point(first_set([&mount.target, &format!("/run/buildkit/ssh_agent.{number}")]))?),
            variable: None,
            required: mount.required,
            permissions: permissions(mount, 0o600),
        })
    }

    fn mount_point(&self, target: &str) -> Result<String, Failure> {
        Some(self.absolute(target)?)
            .filter(|target| target != "/")
            .ok_or_else(|| invalid("invalid mount target \"/\"").hint("give the mount a `target` below the root"))
    }
}

fn first_set<const N: usize>(candidates: [&str; N]) -> &str {
    candidates.into_iter().find(|candidate| !candidate.is_empty()).unwrap_or_default()
}

fn permissions(mount: &syntax::Mount, default_mode: u32) -> Permissions {
    Permissions { uid: mount.uid.unwrap_or(0), gid: mount.gid.unwrap_or(0), mode: mount.mode.unwrap_or(default_mode) & 0o777 }
}
