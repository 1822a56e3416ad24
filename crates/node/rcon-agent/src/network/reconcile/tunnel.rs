//! Gives `rcond tunnel` its tables, unless it has them already.

use rcon_net::{TunnelTables, tunnel_client};
use rcon_types::{Failure, FailureKind};
use tokio::time::timeout;

use super::Reconciler;
use crate::{limits, network::helpers::process_of};

/// The tables that a tunnel has taken.
pub(super) struct SentTables {
    tables: TunnelTables,
    process: i32,
    /// [`rcon_net::Report::full_passes`] at that time. A later one may have replaced a TAP, which the tunnel opens when it gets tables.
    full_passes: u64,
}

impl Reconciler {
    /// Brings the tunnel up to its tables, and has containers told of the addresses that are reached through it; whether it listens now.
    pub(super) async fn tell_tunnel(&self, tables: Option<TunnelTables>, sent: &mut Option<SentTables>) -> Result<bool, Failure> {
        let before = sent.take();
        let Some(tables) = tables else {
            self.stop_tunnel().await?;
            return Ok(false);
        };
        let mut stream = self.tunnel.connect().await?;
        let process = process_of(&stream);
        let full_passes = self.net.watch().borrow().full_passes;
        let has_them = before.is_some_and(|before| {
            (Some(before.process), before.full_passes) == (process, full_passes)
                && TunnelTables { revision: tables.revision, ..before.tables } == tables
        });
        if !has_them {
            tunnel_client::set_tables(&mut stream, tables.clone()).await.map_err(|e| e.failure())?;
        }
        *sent = process.map(|process| SentTables { tables, process, full_passes });
        // A thread that is gone was told of by the pass.
        let _ = self.net.announce_encrypted().await;
        Ok(true)
    }

    /// Ends a tunnel that nobody needs, and waits until its port is free again.
    async fn stop_tunnel(&self) -> Result<(), Failure> {
        let Some(mut stream) = self.tunnel.running().await else { return Ok(()) };
        tunnel_client::stop(&mut stream).await.map_err(|e| e.failure())?;
        let gone = self.tunnel.ended();
        timeout(limits::MANAGER_ATTEMPT, gone).await.map_err(|_| Failure::new(FailureKind::Internal, "the tunnel did not stop on request"))
    }
}
