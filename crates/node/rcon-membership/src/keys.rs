//! New keys for the encrypted networks: when the cluster asks for them, and by age.
//!
//! The node uses a new key first and tells the cluster then: peers that hear of it shake hands at once, and until then the sessions of the
//! old keys serve. Killed anywhere, the next start tells whatever key is on disk.

use std::sync::Arc;

use rcon_identity::IdentityStore;
use rcon_networking::networking::Networking;
use rcon_session::ledger::Ledger;
use rcon_types::Failure;
use tokio::{sync::Notify, time::sleep};
use tracing::{info, warn};

use crate::limits;

/// Keeps this node's key young.
pub struct Keys {
    /// Where it is.
    pub store: Arc<IdentityStore>,
    /// What the cluster wants.
    pub ledger: Arc<Ledger>,
    /// Who uses it.
    pub networking: Arc<Networking>,
    /// Told when the cluster must hear of another key.
    pub changed: Arc<Notify>,
}

impl Keys {
    /// Runs for as long as the node is a member.
    pub async fn run(self) {
        let mut sets = self.ledger.watch();
        loop {
            if let Err(failure) = self.step().await {
                warn!(%failure, "could not rotate the WireGuard key; retrying");
            }
            tokio::select! {
                () = sleep(limits::KEY_LOOK) => {}
                changed = sets.changed() => if changed.is_err() { return },
            }
        }
    }

    async fn step(&self) -> Result<(), Failure> {
        let Some(wanted) = self.ledger.current().cluster.as_ref().map(|cluster| cluster.key_generation) else { return Ok(()) };
        let Some(followed) = self.store.wireguard_generation() else {
            // A member since now, with a key that is new.
            return self.store.follow_wireguard_generation(wanted).map_err(Failure::from);
        };
        let is_old = self.store.wireguard_key_age().is_some_and(|age| age >= limits::KEY_LIFE);
        if wanted <= followed && !is_old {
            return Ok(());
        }
        let key = self.store.replace_wireguard_key(wanted.max(followed)).map_err(Failure::from)?;
        self.networking.use_key(key.public_bytes()).await;
        self.changed.notify_one();
        info!("rotated the WireGuard key");
        Ok(())
    }
}
