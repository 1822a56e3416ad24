//! The ways into a cluster: to make one, to join one, and to bring one back out of a backup.

use std::sync::Arc;

use rcon_identity::{CertificateChain, Identity, JoinToken, RootBundle, UnlockKey};
use rcon_proto::{convert, v1};
use rcon_rpc::{Address, status_to_failure, tonic::Request, v1::certificate_authority_client::CertificateAuthorityClient};
use rcon_session::{limits, link::first_answer};
use rcon_types::{Failure, FailureKind, Role};
use tracing::info;

use super::{Active, Membership};
use crate::{
    addresses::{self, AddressFlags},
    cluster_side::{Backup, Entry},
    join_probe::Greeter,
    settings::NodeSettings,
};

impl Membership {
    /// Makes a cluster with this host as its first manager.
    ///
    /// # Errors
    /// When the host is in one, the addresses cannot be, or the port is busy.
    pub async fn init(self: &Arc<Self>, request: v1::SwarmInitRequest) -> Result<v1::SwarmInitResponse, Failure> {
        let mut active = self.active.lock().await;
        self.require_outside(active.is_some())?;
        let settings = addresses::choose(flags(&request), &[]).await?;
        let description = self.presence.describe(&settings).await?.reachable()?;
        settings.store(&self.parts.data_dir)?;
        let founded = match self.parts.side.found(&request, &settings, description).await {
            Ok(founded) => founded,
            Err(failure) => {
                self.undo().await;
                return Err(failure.during("could not create the cluster"));
            }
        };
        let node = founded.identity.own().node_id;
        info!(%node, cluster = %founded.identity.own().cluster_id, "cluster created");
        *active = Some(self.start(founded.identity, settings.clone(), None).await?);
        Ok(v1::SwarmInitResponse {
            node_id: convert::id_bytes(node),
            worker_token: founded.worker_token,
            manager_address: settings.advertised_name().unwrap_or_else(|| settings.advertised.to_string()),
            unlock_key: founded.unlock_key,
            warnings: addresses::warnings(&settings),
        })
    }

    /// Joins a cluster.
    ///
    /// # Errors
    /// When the host is in one, the token is not of that cluster or not valid, nobody answers, or the host cannot serve or
    /// does not become ready.
    pub async fn join(self: &Arc<Self>, request: v1::SwarmJoinRequest) -> Result<v1::SwarmJoinResponse, Failure> {
        let mut active = self.active.lock().await;
        self.require_outside(active.is_some())?;
        let token: JoinToken = request.token.parse().map_err(|e: rcon_identity::IdentityError| Failure::from(e))?;
        let flags = AddressFlags { advertise: &request.advertise_addr, listen: &request.listen_addr, data_path: &request.data_path_addr };
        let mut settings = addresses::choose(flags, &request.manager_addresses).await?;
        settings.managers = request.manager_addresses.clone();
        port_is_free(&settings).await?;
        let (reached_at, joined) = self.ask_to_join(&token, &request, &settings).await?;
        settings.managers = vec![reached_at];
        for address in request.manager_addresses.iter().chain(&joined.manager_addresses) {
            let address = address.parse::<Address>().ok().map(|address| address.to_string());
            settings.managers.extend(address.filter(|address| !settings.managers.contains(address)));
        }
        settings.store(&self.parts.data_dir)?;
        let entered = self.enter(&joined, &settings).await;
        match entered {
            Ok(running) => *active = Some(running),
            Err(failure) => {
                // A manager must not return under its id without its Raft log.
                self.undo_join(joined.role() == v1::Role::Worker).await;
                let hint = failure
                    .hint
                    .clone()
                    .unwrap_or_else(|| "the node may be listed as down: `rconctl node rm --force` removes it".to_owned());
                return Err(failure.during("this node was accepted by the cluster, but could not start as a member").hint(hint));
            }
        }
        Box::pin(self.until_ready(&mut active)).await?;
        let warnings = [addresses::warnings(&settings), joined.warnings, Box::pin(self.unreached_warnings()).await].concat();
        Ok(v1::SwarmJoinResponse { node_id: joined.node_id, role: joined.role, warnings })
    }

    async fn enter(self: &Arc<Self>, joined: &v1::JoinResponse, settings: &NodeSettings) -> Result<Active, Failure> {
        let certificate = pem(&joined.certificate_pem, CertificateChain::from_pem)?;
        let roots = pem(&joined.root_certificates_pem, RootBundle::from_pem)?;
        self.parts.store.install(&certificate, &roots).map_err(Failure::from)?;
        let kept = self.parts.store.load().map_err(Failure::from)?;
        let kept = kept.ok_or_else(|| Failure::new(FailureKind::Internal, "the certificate is not on disk"))?;
        let identity = Arc::new(Identity::new(kept).map_err(Failure::from)?);
        let entry = match identity.role() {
            Role::Manager => Entry::NewManager { managers: settings.managers.clone() },
            Role::Worker => Entry::Worker,
        };
        self.parts.side.serve(identity.clone(), settings, entry).await?;
        info!(node = %identity.own().node_id, role = %identity.role(), "joined the cluster");
        self.start(identity, settings.clone(), None).await
    }

    /// Returns the address that has answered, and its answer.
    async fn ask_to_join(
        &self,
        token: &JoinToken,
        request: &v1::SwarmJoinRequest,
        settings: &NodeSettings,
    ) -> Result<(String, v1::JoinResponse), Failure> {
        let key = self.parts.store.node_key().map_err(Failure::from)?;
        let greeter = Greeter::new(settings).map_err(Failure::from)?;
        let asked = v1::JoinRequest {
            token_secret: token.secret().as_bytes().to_vec().into(),
            csr: key.certificate_request().map_err(Failure::from)?.into(),
            description: Some(self.presence.describe(settings).await?.reachable()?),
            availability: request.availability,
            request_id: key.request_id().to_vec().into(),
            greeting: greeter.as_ref().map(Greeter::greeting).unwrap_or_default().into(),
            manager_address: String::new(),
        };
        if settings.managers.is_empty() {
            return Err(Failure::new(FailureKind::InvalidArgument, "no manager address was given")
                .hint("rconctl swarm join --token TOKEN HOST:2377"));
        }
        let asked = &asked;
        let ask = |address: String| async move {
            let parsed: Address =
                address.parse().map_err(|e: rcon_rpc::address::ParseAddressError| Failure::from_error(FailureKind::InvalidArgument, &e))?;
            let channel = rcon_rpc::connect_joining(&parsed, token).map_err(Failure::from)?;
            let mut request = Request::new(v1::JoinRequest { manager_address: parsed.to_string(), ..asked.clone() });
            request.set_timeout(limits::MANAGER_CALL);
            let answer =
                CertificateAuthorityClient::new(channel).join(request).await.map(|answer| (parsed.to_string(), answer.into_inner()));
            answer.map_err(|status| status_to_failure(status).during(format!("could not join the cluster through `{address}`")))
        };
        let join = Box::pin(first_answer(settings.managers.clone(), ask));
        match greeter {
            Some(greeter) => greeter.answering(settings.listen, join).await,
            None => join.await,
        }
    }

    /// Brings a cluster back out of such a file, with this host as its only manager.
    ///
    /// # Errors
    /// When the host is in one, the file is none, or the addresses cannot be.
    pub async fn restore(self: &Arc<Self>, asked: v1::SwarmInitRequest, backup: Backup) -> Result<v1::SwarmRestoreResponse, Failure> {
        let mut active = self.active.lock().await;
        self.require_outside(active.is_some())?;
        let settings = addresses::choose(flags(&asked), &[]).await?;
        let description = self.presence.describe(&settings).await?.reachable()?;
        let key = Some(&asked.unlock_key).filter(|key| !key.is_empty()).map(|key| key.parse::<UnlockKey>()).transpose()?;
        settings.store(&self.parts.data_dir)?;
        let identity = match self.parts.side.restore(backup, key, &settings, description).await {
            Ok(identity) => identity,
            Err(failure) => {
                self.undo().await;
                return Err(failure.during("could not restore the cluster"));
            }
        };
        let node = identity.own().node_id;
        info!(%node, cluster = %identity.own().cluster_id, "cluster restored");
        *active = Some(self.start(identity, settings, None).await?);
        Ok(v1::SwarmRestoreResponse { node_id: convert::id_bytes(node), backup: None })
    }

    fn require_outside(&self, active: bool) -> Result<(), Failure> {
        if active || !matches!(self.parts.store.load(), Ok(None)) {
            return Err(Failure::new(FailureKind::FailedPrecondition, "this node is already part of a cluster")
                .hint("`rconctl swarm leave` first, to join another one"));
        }
        Ok(())
    }
}

/// Says early, before the cluster is asked, that the port cannot be had.
async fn port_is_free(settings: &NodeSettings) -> Result<(), Failure> {
    let bound = tokio::net::TcpListener::bind(settings.listen).await;
    bound.map(drop).map_err(|error| {
        Failure::new(FailureKind::FailedPrecondition, error.to_string())
            .during(format!("could not listen on {}", settings.listen))
            .hint("another process may be using the port (`ss -ltnp`); choose another with --listen-addr")
    })
}

fn flags(request: &v1::SwarmInitRequest) -> AddressFlags<'_> {
    AddressFlags { advertise: &request.advertise_addr, listen: &request.listen_addr, data_path: &request.data_path_addr }
}

fn pem<T>(bytes: &[u8], parse: impl Fn(&str) -> Result<T, rcon_identity::IdentityError>) -> Result<T, Failure> {
    let text =
        std::str::from_utf8(bytes).map_err(|_| Failure::new(FailureKind::Internal, "the manager answered with a malformed certificate"))?;
    parse(text).map_err(Failure::from)
}
