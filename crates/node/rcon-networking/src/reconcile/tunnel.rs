//! Gives `rcond tunnel` its tables: as an update if it has the last ones, else whole.

use rcon_net::{
    TunnelTables, TunnelTablesCache, TunnelUpdate,
    tunnel_client::{self, TunnelClientError},
};
use rcon_session::limits;
use rcon_types::{Failure, FailureKind};
use tokio::{net::UnixStream, time::timeout};

use super::Reconciler;
use crate::helpers::process_of;

/// What one reconciliation leaves to the next. With the default, whole tables are computed and sent.
#[derive(Default)]
pub(super) struct TunnelMemory {
    pub(super) tables: TunnelTablesCache,
    pub(super) sent: Option<SentTables>,
}

/// The tables that a tunnel has taken.
pub(super) struct SentTables {
    tables: TunnelTables,
    on_demand: bool,
    process: i32,
    /// [`rcon_net::Report::full_passes`] at that time. A later one may have replaced a TAP, which the tunnel opens when it gets tables.
    full_passes: u64,
}

impl Reconciler {
    /// Brings the tunnel up to its tables, and has containers told of the addresses that are reached through it; whether it listens now.
    pub(super) async fn tell_tunnel(
        &self,
        tables: Option<TunnelTables>,
        on_demand: bool,
        sent: &mut Option<SentTables>,
    ) -> Result<bool, Failure> {
        let before = sent.take();
        let Some(tables) = tables else {
            self.stop_tunnel().await?;
            return Ok(false);
        };
        let mut stream = self.tunnel.connect().await?;
        let process = process_of(&stream);
        let full_passes = self.net.watch().borrow().full_passes;
        let before = before.filter(|before| Some(before.process) == process);
        if before.as_ref().is_none_or(|before| before.on_demand != on_demand) {
            tunnel_client::set_on_demand(&mut stream, on_demand).await.map_err(|error| error.failure())?;
        }
        let tables = match before {
            Some(before) if before.full_passes == full_passes && before.tables.lead_as(&tables) => before.tables,
            before => {
                let update = before.and_then(|before| TunnelUpdate::between(&before.tables, &tables));
                self.send_tables(&mut stream, update, &tables).await?;
                tables
            }
        };
        *sent = process.map(|process| SentTables { tables, on_demand, process, full_passes });
        // A thread that is gone was told of by the pass.
        let _ = self.net.announce_encrypted().await;
        Ok(true)
    }

    async fn send_tables(&self, stream: &mut UnixStream, update: Option<TunnelUpdate>, tables: &TunnelTables) -> Result<(), Failure> {
        if let Some(update) = update {
            match tunnel_client::update_tables(stream, update).await {
                // It has other tables than the update's base, and may have closed the connection.
                Err(TunnelClientError::Refused(_)) => *stream = Box::pin(self.tunnel.connect()).await?,
                outcome => return outcome.map_err(|error| error.failure()),
            }
        }
        tunnel_client::set_tables(stream, tables.clone()).await.map(drop).map_err(|error| error.failure())
    }

    /// Ends a tunnel that nobody needs, and waits until its port is free again.
    async fn stop_tunnel(&self) -> Result<(), Failure> {
        let Some(mut stream) = self.tunnel.running().await else { return Ok(()) };
        tunnel_client::stop(&mut stream).await.map_err(|e| e.failure())?;
        let gone = self.tunnel.ended();
        timeout(limits::MANAGER_ATTEMPT, gone).await.map_err(|_| Failure::new(FailureKind::Internal, "the tunnel did not stop on request"))
    }
}
