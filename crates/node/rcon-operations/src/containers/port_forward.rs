//! TCP connections to the ports of containers, for `rconctl port-forward`.

use std::{fs::File, io, time::Duration};

use futures::{FutureExt, future::BoxFuture};
use rcon_engine::{ContainerRecord, EngineError, WaitCondition};
use rcon_proto::v1;
use rcon_types::{Failure, FailureKind};
use tokio::{
    net::TcpStream,
    time::{sleep, timeout},
};

use super::Containers;

/// The forwarded connections of a node. Each buffers up to 512 KiB.
pub(super) const CONNECTIONS: usize = 1024;
/// How long a server may take to accept: a full listen queue drops the first attempts. Less than the deadline of the call.
const CONNECT: Duration = Duration::from_secs(8);
/// How long a connection may outlive its container, so that a slow client gets the last data. The container's address may be gone
/// before its socket could close the connection.
const AFTER_EXIT: Duration = Duration::from_secs(30);

impl Containers {
    /// Fails unless the container can take connections.
    pub fn check_forward(&self, container: &str) -> Result<v1::CheckForwardResponse, Failure> {
        self.accepting(container).map(|_| v1::CheckForwardResponse {})
    }

    /// Connects to a port from inside the container, and records that as an event. The future completes when the connection
    /// must be closed. Until it is dropped, the connection counts against the limit.
    pub async fn forward(&self, asked: &v1::OpenForward) -> Result<(TcpStream, BoxFuture<'static, ()>), Failure> {
        let port = u16::try_from(asked.port).ok().filter(|port| *port != 0);
        let port = port.ok_or_else(|| Failure::new(FailureKind::InvalidArgument, "a port is a number from 1 to 65535"))?;
        let (record, pid) = self.accepting(&asked.container)?;
        let permit = self.forwards.clone().try_acquire_owned().map_err(|_| {
            Failure::new(FailureKind::ResourceExhausted, format!("the node has reached its limit of {CONNECTIONS} forwarded connections"))
                .hint("close some, or publish the port")
        })?;
        let exited = self.engine.wait_for(record.id, WaitCondition::NextExit)?;
        let namespace = File::open(format!("/proc/{pid}/ns/net"));
        // The process id may have been reused if the container exited meanwhile.
        let is_same_run = self.accepting(&record.id.to_string())?.0.run == record.run;
        let namespace = match namespace {
            Ok(namespace) if is_same_run => namespace,
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(not_connected(&record, port, &error)),
            _ => return Err(not_running(&record)),
        };
        let connected = timeout(CONNECT, rcon_net::connect_in_namespace(namespace, port)).await;
        let socket =
            connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map_err(|error| not_connected(&record, port, &error))?;
        self.events.tell_of(&record, "port_forward", Some(("port", port.to_string())));
        let expired = async move {
            let _permit = permit;
            exited.await;
            sleep(AFTER_EXIT).await;
        };
        Ok((socket, expired.boxed()))
    }

    /// A container that runs and is not paused, and its process id.
    fn accepting(&self, container: &str) -> Result<(ContainerRecord, u32), Failure> {
        let record = self.engine.inspect(self.target(container)?)?;
        match record.pid {
            _ if record.paused => Err(EngineError::Paused(record.name.to_string()).into()),
            Some(pid) if record.is_alive() => Ok((record, pid)),
            _ => Err(not_running(&record)),
        }
    }
}

/// `Unavailable`, so that a client waits for a restart or a replacement.
fn not_running(record: &ContainerRecord) -> Failure {
    Failure::new(FailureKind::Unavailable, format!("container `{}` is not running", record.name)).hint("`rconctl ps -a` shows its state")
}

fn not_connected(record: &ContainerRecord, port: u16, error: &io::Error) -> Failure {
    let name = &record.name;
    let failure = match error.kind() {
        io::ErrorKind::ConnectionRefused => {
            Failure::new(FailureKind::FailedPrecondition, format!("nothing listens on port {port}/tcp in container `{name}`"))
        }
        _ => Failure::new(FailureKind::FailedPrecondition, error.to_string())
            .during(format!("could not connect to port {port}/tcp in container `{name}`")),
    };
    failure.hint("give the port on which the server listens inside the container, and check its log")
}
