//! Connecting an existing container to a network, and disconnecting it.

use rcon_engine::NetworkFiles;
use rcon_networking::{
    attachments::Notes,
    networking::{Guest, Networking},
};
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind};

use super::Containers;
use crate::places;

impl Containers {
    /// Connects a container to a network: at once if it is running, and at every later start.
    pub async fn connect(&self, asked: v1::NetworkConnectRequest) -> Result<v1::NetworkConnectResponse, Failure> {
        self.connect_with(asked, false).await
    }

    /// [`Containers::connect`], with the choice that built-in drivers ignore endpoint options outside `com.docker.`, as Docker's do.
    pub async fn connect_with(
        &self,
        asked: v1::NetworkConnectRequest,
        ignores_foreign_options: bool,
    ) -> Result<v1::NetworkConnectResponse, Failure> {
        let id = self.target(&asked.container)?;
        self.refuse_task(id, "connect", "--network-add NETWORK")?;
        let mut wanted = places::one(asked.attachment)?;
        wanted.ignores_foreign_options = ignores_foreign_options;
        // The end of its run waits until it has joined, and takes that down, too.
        let _turn = self.networking.turns.take(id).await;
        let record = self.engine.inspect(id)?;
        let mut notes = Notes::parse(&record.notes);
        places::refuse_shared(&record, &notes)?;
        let mut answer = v1::NetworkConnectResponse::default();
        if record.is_alive() {
            let guest = Guest::of(&record, &notes);
            wanted.reach = Some(self.networking.reach(&wanted.network).await?);
            Networking::check_policy_on(&notes, &wanted)?;
            let before = self.networking.files(guest).await;
            let joined = self.networking.connect(guest, &wanted).await?;
            (answer.endpoint, answer.warnings) = (Some(joined.endpoint), joined.warnings);
            self.engine.set_network_files(id, changed(&before, self.networking.files(guest).await)).await?;
        } else {
            self.networking.check(std::slice::from_mut(&mut wanted)).await?;
            Networking::check_policy_on(&notes, &wanted)?;
        }
        notes.networks.retain(|network| network.network != wanted.network);
        notes.networks.push(wanted);
        self.engine.set_notes(id, notes.to_text()).await?;
        Ok(answer)
    }

    /// Disconnects a container from a network, for later starts too.
    pub async fn disconnect(&self, asked: v1::NetworkDisconnectRequest) -> Result<(), Failure> {
        let id = self.target(&asked.container)?;
        self.refuse_task(id, "disconnect", "--network-rm NETWORK")?;
        // A start or an end that is under way has its say about all of the container's networks first.
        let _turn = self.networking.turns.take(id).await;
        let record = self.engine.inspect(id)?;
        let mut notes = Notes::parse(&record.notes);
        let unchanged = notes.clone();
        let guest = Guest::of(&record, &unchanged);
        let files = self.networking.files(guest).await;
        let left = self.networking.disconnect(record.id, &asked.network).await?;
        let before = notes.networks.len();
        notes.networks.retain(|network| network.network != asked.network && Some(&network.network) != left.as_ref());
        if left.is_none() && notes.networks.len() == before {
            let message = format!("container `{}` is not on network `{}`", record.name, asked.network);
            return Err(Failure::new(FailureKind::NotFound, message).hint("`rconctl inspect` shows its networks"));
        }
        self.engine.set_notes(id, notes.to_text()).await?;
        if left.is_some() {
            self.engine.set_network_files(record.id, changed(&files, self.networking.files(guest).await)).await?;
        }
        Ok(())
    }
}

/// The files to write after a change of networks. A `resolv.conf` that the change does not affect keeps the container's own edits.
fn changed(before: &NetworkFiles, after: NetworkFiles) -> NetworkFiles {
    let keep_resolv_conf = (&before.nameservers, &before.search, &before.options) == (&after.nameservers, &after.search, &after.options);
    NetworkFiles { keep_resolv_conf, ..after }
}
