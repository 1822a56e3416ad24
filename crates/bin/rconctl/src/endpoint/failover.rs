//! A context with several managers. A command uses the first that answers, and stays with it.

use std::{
    sync::{Arc, Mutex, OnceLock},
    time::{Duration, Instant},
};

use clap::ArgMatches;
use futures::{StreamExt, stream::FuturesUnordered};
use rcon_rpc::{ByteStream, Channel};
use rcon_types::{ClusterId, Failure, FailureKind, MutexExt, ssh::SshDestination};
use tokio::time::{sleep, timeout};

use super::ssh::{self, Logins};

/// Makes `dial-stdio` refuse unless its daemon is a working manager of the cluster with this id.
pub const CLUSTER_VARIABLE: &str = "RCON_DIAL_CLUSTER";
/// How long a login has before the next manager is tried beside it.
pub const HEAD_START: Duration = Duration::from_secs(3);

/// The managers of a context.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Managers {
    /// The context's name.
    pub context: String,
    /// What they must be managers of.
    pub cluster: ClusterId,
    /// If not, only the context's own host is used, in whatever state it is.
    pub may_fail_over: bool,
    /// At least two, each as it is written and as it is parsed; the context's own first.
    pub hosts: Vec<(String, SshDestination)>,
}

type Stream = Box<dyn ByteStream>;

impl Managers {
    /// A channel to one of them. `ssh` starts with the first call, and is repeated as with one host.
    pub fn connect(self) -> Channel {
        let shared = Arc::new((self, OnceLock::<usize>::new(), Mutex::new(Logins::default())));
        rcon_rpc::connect_stream(move || {
            let shared = shared.clone();
            async move {
                let (managers, chosen, logins) = &*shared;
                let may_ask = logins.locked().may_ask(Instant::now())?;
                let (at, opened) = match chosen.get() {
                    _ if may_ask && !managers.may_fail_over => (0, Box::pin(managers.open_own()).await),
                    Some(at) => managers.open(*at, may_ask).await,
                    None => Box::pin(managers.open_any()).await,
                };
                if chosen.set(at).is_ok() && at > 0 {
                    managers.warn_of_failover(at);
                }
                logins.locked().note(opened.as_ref().err());
                opened
            }
        })
    }

    async fn open_own(&self) -> Result<Stream, Failure> {
        let (own, other) = (&self.hosts[0].0, &self.hosts[1].0);
        let remedy = format!("this command acts on the host {own}, so no other manager is tried; `-H {other}` runs it on another");
        let mut opening = Box::pin(self.open(0, true));
        let (_, opened) = match timeout(HEAD_START, &mut opening).await {
            Ok(ended) => ended,
            Err(_) => {
                crate::output::warnings(&[format!("no answer yet: {remedy}")]);
                opening.await
            }
        };
        opened.map_err(|failure| failure.hint(remedy))
    }

    /// There is one terminal, so only the first login may ask the user at once. The others may when all have failed.
    async fn open_any(&self) -> (usize, Result<Stream, Failure>) {
        let (mut waiting, mut running, mut failures) = (0..self.hosts.len(), FuturesUnordered::new(), Vec::new());
        loop {
            if let Some(at) = waiting.next() {
                running.push(self.open(at, at == 0));
            }
            tokio::select! {
                ended = running.next() => match ended {
                    Some((at, Err(failure))) => failures.push((at, failure)),
                    Some(opened) => return opened,
                    None => break,
                },
                () = sleep(HEAD_START) => {}
            }
        }
        failures.sort_by_key(|(at, _)| *at);
        let mut causes = Vec::new();
        for (at, failure) in failures {
            if at > 0 && ssh::has_question(&failure) {
                let opened = self.open(at, true).await;
                if opened.1.is_ok() {
                    return opened;
                }
            }
            causes.push(format!("{}: {}", self.hosts[at].0, failure.causes.join(": ")));
        }
        let message = format!("none of the {} managers of the context `{}` is available", self.hosts.len(), self.context);
        let hint = "check that the hosts are up and run rcond; `-H ssh://HOST` talks to one of them in any state";
        (0, Err(Failure { causes, ..Failure::new(FailureKind::Unavailable, message).hint(hint) }))
    }

    async fn open(&self, at: usize, may_ask: bool) -> (usize, Result<Stream, Failure>) {
        let (destination, variable) = (&self.hosts[at].1, format!("{CLUSTER_VARIABLE}={}", self.cluster));
        let prefix = if self.may_fail_over { vec!["env", variable.as_str()] } else { Vec::new() };
        let opened = Box::pin(ssh::open(ssh::dial(destination, may_ask, &prefix))).await;
        (at, opened.map(|stream| Box::new(stream) as Stream))
    }

    fn warn_of_failover(&self, at: usize) {
        let (context, own, used) = (&self.context, &self.hosts[0].0, &self.hosts[at].0);
        crate::output::warnings(&[format!(
            "the manager {own} is not available, so this command uses {used}; to try that one first, run `rconctl context update {context} --host {used}`"
        )]);
    }
}

/// Whether a command may change or copy what belongs to the daemon's own host, and so could do harm on another. A new verb counts as one.
pub fn is_for_one_host(mut matches: &ArgMatches) -> bool {
    let mut words = Vec::new();
    while let Some((word, inner)) = matches.subcommand() {
        words.push(word);
        matches = inner;
    }
    let suits_any_manager = matches!(
        words[..],
        ["node" | "service" | "stack" | "route" | "certificate" | "secret" | "config", ..]
            | ["swarm", "update" | "ca" | "join-token" | "unlock-key" | "rotate-keys" | "backup"]
            | ["network", "create" | "rm" | "encrypt" | "doctor" | "denied"]
            | ["volume", "move" | "adopt" | "forget" | "promote" | "replicate"]
            | [.., "ls" | "ps" | "images" | "inspect" | "logs" | "top" | "stats" | "df" | "info" | "events" | "version"]
            | [.., "build" | "pull" | "login" | "dashboard" | "status" | "port-forward"]
    );
    !suits_any_manager && !matches.ids().any(|id| id == "node")
}

#[cfg(test)]
mod tests {
    #[test]
    fn commands_that_would_harm_another_host_do_not_fail_over() {
        let stays = |line: &str| {
            crate::grammar::parse(format!("rconctl {line}").split(' ').map(Into::into).collect()).unwrap().endpoint.is_for_one_host
        };
        for line in [
            "swarm leave --force",
            "system prune",
            "volume remove data",
            "rm --force=true web",
            "container stop web",
            "exec db true",
            "run -v data:/data db",
        ] {
            assert!(stays(line), "{line}");
        }
        for line in ["node rm h1", "service rm web", "ps", "rm --node h2 web", "system prune --node h2", "volume promote --from-node h1"] {
            assert!(!stays(line), "{line}");
        }
    }
}
