//! Opens TCP connections to backends, so that a fault begins and ends without a request. A route that works is not probed again.

use std::{
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
use rcon_types::MutexExt;
use tokio::{
    net::TcpStream,
    task::JoinSet,
    time::{sleep, timeout},
};

use super::Pool;
use crate::{limits, table::Table};

/// Never returns.
pub(crate) async fn probe_backends(table: &ArcSwap<Table>, pause: Duration) {
    loop {
        sleep(pause).await;
        let pools = due(&table.load());
        for batch in pools.chunks(limits::PROBES) {
            let probes: JoinSet<()> = batch.iter().cloned().map(probe).collect();
            probes.join_all().await;
        }
    }
}

/// The backends whose last connection failed, and untried ones of each route that is not known to work.
fn due(table: &Table) -> Vec<Arc<Pool>> {
    let failed = table.pools().filter(|pool| pool.health.locked().needs_probe());
    failed.chain(table.routes().flat_map(|route| route.backends.untried())).cloned().collect()
}

async fn probe(pool: Arc<Pool>) {
    let outcome = timeout(limits::CONNECT, TcpStream::connect(pool.backend.address)).await;
    match outcome.map_err(io::Error::from).flatten() {
        Ok(_) => pool.health.locked().connected(),
        Err(error) => pool.health.locked().connect_failed(error.kind(), Instant::now()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::{Backend, Fault, Route, Tables};

    #[test]
    fn a_new_route_is_probed_until_one_backend_accepts_and_a_failed_backend_until_it_recovers() {
        let backend = |port: u16| Backend { address: ([127, 0, 0, 1], port).into(), weight: 1, generation: 0, draining: false, task: 0 };
        let routes = vec![Route { h2c: true, backends: [1, 2, 3].map(backend).to_vec(), ..Route::default() }];
        let (table, _) = Table::default().followed_by(Tables { routes, ..Tables::default() });
        let ports = || due(&table).iter().map(|pool| pool.backend.address.port()).collect::<Vec<_>>();
        let fault = || table.routes().next().unwrap().backends.fault(Instant::now() + limits::CONNECT_RETRY);
        assert_eq!((ports(), fault()), (vec![1], None));
        due(&table)[0].health.locked().connect_failed(io::ErrorKind::ConnectionRefused, Instant::now());
        assert_eq!((ports(), table.statuses()[0].connected), (vec![1, 2, 3], Some(false)));
        due(&table)[1].health.locked().connected();
        assert_eq!((ports(), fault()), (vec![1], Some(Fault::PartlyRefused)));
        due(&table)[0].health.locked().connected();
        assert_eq!((ports().len(), fault()), (0, None));
        assert_eq!(table.statuses()[0].connected, Some(true));
    }
}
