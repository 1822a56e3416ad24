//! What only the leader does: it runs services, notes who is READY or DOWN, keeps the voters odd, sees demotions through, removes expired tokens, and sees changes of
//! the cluster's root and of its format to their end.
//!
//! Begun and ended with the leadership. Each loop looks at the state as it is, takes the next step, and looks again: nothing is remembered
//! between leaders but what is in the log, and a step that failed is decided anew.

mod alerts;
mod certificates;
mod loops;
pub mod membership;
mod orchestration;
mod withdrawal;

use std::sync::Arc;

use rcon_types::MutexExt;
use tokio::task::JoinSet;

use crate::{liveness::core::Liveness, shared::Shared};

/// Does the leader's work whenever this manager leads, for ever.
pub async fn lead_loop(shared: Arc<Shared>) {
    let mut leads = shared.replica.leads();
    loop {
        if leads.wait_for(|leads| *leads).await.is_err() {
            return;
        }
        tracing::info!("this manager is now the leader");
        *shared.liveness.locked() = Some(Liveness::new(shared.sessions.now()));
        shared.replicas.set_leading(true);
        let mut work = JoinSet::new();
        work.spawn(rcon_spawn::boxed(loops::liveness(Arc::clone(&shared))));
        work.spawn(rcon_spawn::boxed(loops::membership(Arc::clone(&shared))));
        work.spawn(rcon_spawn::boxed(loops::tokens(Arc::clone(&shared))));
        work.spawn(rcon_spawn::boxed(loops::cluster(Arc::clone(&shared))));
        work.spawn(rcon_spawn::boxed(alerts::run(Arc::clone(&shared))));
        work.spawn(rcon_spawn::boxed(alerts::run_heartbeat(Arc::clone(&shared))));
        work.spawn(rcon_spawn::boxed(orchestration::run(Arc::clone(&shared))));
        work.spawn(rcon_spawn::boxed(crate::replication::leader::run(Arc::clone(&shared))));
        work.spawn(rcon_spawn::boxed(crate::verdicts::run(Arc::clone(&shared))));
        work.spawn(rcon_spawn::boxed(withdrawal::run(Arc::clone(&shared))));
        work.spawn(rcon_spawn::boxed(certificates::run(Arc::clone(&shared))));
        work.spawn(rcon_spawn::boxed(crate::repository::leader::run(Arc::clone(&shared))));
        let ended = leads.wait_for(|leads| !*leads).await.is_err();
        work.shutdown().await;
        *shared.liveness.locked() = None;
        shared.replicas.set_leading(false);
        if ended {
            return;
        }
        tracing::info!("this manager is no longer the leader");
    }
}
