//! Jobs that renew a certificate. Pure.
//!
//! An administrator grants that with three container labels in the job's specification. The task gets no credential and no socket: it
//! writes a file, which its node hands over. So the job and its node can change one certificate, for the granted hosts only.

use rcon_acme::{
    Bundle,
    job_labels::{HOSTS_LABEL, JobLabels, NAME_LABEL, PREFIX},
};
use rcon_proto::{secrets::SecretId, v1};
use rcon_state::State;
use rcon_types::{Failure, FailureKind, NodeId, TaskId};

use super::changes;
use crate::replica::Change;

/// In the names of the issuers of Let's Encrypt's staging CA.
const STAGING_ISSUER: &str = "(STAGING)";

/// What a job may store.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Grant {
    name: String,
    /// In lower case and sorted.
    hosts: Vec<String>,
}

/// Refuses labels that would have no effect.
pub(crate) fn check_spec(state: &State, spec: &v1::ServiceSpec) -> Result<(), Failure> {
    if spec.labels.keys().any(|key| key.starts_with(PREFIX)) {
        let hint = "use --container-label, or in a Compose file `labels` outside `deploy`";
        return Err(invalid(format!("`{PREFIX}*` are labels of a job's containers")).hint(hint).in_field("--label"));
    }
    let check = || {
        let Some(grant) = Grant::of_spec(spec.task.as_ref())? else { return Ok(()) };
        if spec.mode() != v1::ServiceMode::ReplicatedJob {
            return Err(invalid("only a job can renew a certificate").hint("add --mode replicated-job, and a --schedule"));
        }
        grant.predecessor(state).map(drop)
    };
    check().map_err(|failure: Failure| failure.in_field("--container-label"))
}

impl Grant {
    /// That of an unfinished task of this node.
    pub(crate) fn of_task(state: &State, node: NodeId, task_id: &[u8]) -> Result<Self, Failure> {
        let task = TaskId::from_slice(task_id).ok().and_then(|id| state.task(id));
        let template = task.filter(|task| task.node() == Some(node) && task.is_active()).and_then(|task| state.template_of(task));
        Self::of_spec(template.and_then(|template| template.task.as_ref()))?
            .ok_or_else(|| Failure::new(FailureKind::PermissionDenied, "the calling node has no unfinished task that may store it"))
    }

    /// Stores the job's certificate; `None` if it is the current one. `secret_id` is for the first.
    pub(crate) fn store(&self, state: &State, bundle: &Bundle, secret_id: SecretId, now_ms: u64) -> Result<Option<Change>, Failure> {
        let new = &bundle.issued;
        if new.hosts != self.hosts {
            let message =
                format!("it is for {:.300}, not for {:.300}", new.hosts.join(",").escape_debug().to_string(), self.hosts.join(","));
            return Err(invalid(message).hint(format!("the label {HOSTS_LABEL} must list exactly the certificate's names")));
        }
        if new.issuer.contains(STAGING_ISSUER) {
            return Err(invalid("it is from a staging CA, which no client trusts").hint("the job works; switch it to the production CA"));
        }
        // A job with old files must not bring back a key that was replaced.
        if self
            .predecessor(state)?
            .is_some_and(|old| old.hosts == new.hosts && new.not_before_ms < old.not_before_ms && now_ms < old.not_after_ms)
        {
            let failure = Failure::new(FailureKind::FailedPrecondition, format!("it is older than certificate `{}`", self.name));
            return Err(failure.hint("remove the job's copy, so that it orders a new one"));
        }
        let certificate = changes::uploaded(state, &self.name, bundle);
        certificate.map(|certificate| changes::store(state, certificate, &bundle.pem, secret_id, now_ms)).transpose()
    }

    /// The upload that the job replaces. It is refused if that would take a certificate from other names.
    fn predecessor<'a>(&self, state: &'a State) -> Result<Option<&'a v1::IssuedCertificate>, Failure> {
        let Some(old) = state.certificate(&self.name).and_then(|stored| stored.issued.as_ref()) else { return Ok(None) };
        let is_served = |host: &str| state.certificate_for_host(host).is_some_and(|served| served.name == self.name);
        let why = if !old.directory.is_empty() {
            "is renewed by the cluster itself".to_owned()
        } else if let Some(host) = state.tls_hosts().into_iter().find(|host| is_served(host) && !self.covers(host)) {
            format!("serves {host}, which is not in {HOSTS_LABEL}")
        } else if !old.hosts.iter().any(|host| self.covers(host)) {
            "is for other names".to_owned()
        } else {
            return Ok(Some(old));
        };
        let failure = Failure::new(FailureKind::FailedPrecondition, format!("certificate `{}` {why}", self.name));
        Err(failure.hint(format!("choose another {NAME_LABEL}")))
    }

    fn covers(&self, host: &str) -> bool {
        let wildcard = host.split_once('.').map(|(_, parent)| format!("*.{parent}"));
        self.hosts.iter().any(|granted| granted == host || Some(granted) == wildcard.as_ref())
    }

    fn of_spec(task: Option<&v1::TaskSpec>) -> Result<Option<Self>, Failure> {
        let all = task.and_then(|task| task.container.as_ref()).into_iter().flat_map(|container| &container.labels);
        Ok(JobLabels::parse(all.map(|(key, value)| (key.as_str(), value.as_str())))?.map(|JobLabels { name, hosts }| Self { name, hosts }))
    }
}

fn invalid(message: impl Into<String>) -> Failure {
    Failure::new(FailureKind::InvalidArgument, message)
}
