//! `rconctl system dial-stdio`: the far end of `-H ssh://…`.

use std::{
    fs::File,
    io::{self, Read, Write},
    net::Shutdown,
    os::{fd::AsFd, unix::net::UnixStream},
    process::ExitCode,
    thread,
};

use rcon_rpc::ConnectError;

use crate::{
    endpoint::{Endpoint, ssh::READY},
    report::{Outcome, invalid, local},
};

const BUFFER_BYTES: usize = 64 * 1024;

/// Connects standard input and output to the socket `host` until one side ends. Contexts do not apply: they could lead back here.
pub fn run(host: &str) -> Outcome {
    let Endpoint::Socket(path) = Endpoint::parse(host)? else { return Err(invalid("dial-stdio needs a socket of this host")) };
    let daemon = UnixStream::connect(&path).map_err(|source| ConnectError::Local { path, source }.failure())?;
    relay(daemon).map_err(|error| local("the connection to rcond was lost", &error))?;
    Ok(ExitCode::SUCCESS)
}

fn relay(daemon: UnixStream) -> io::Result<()> {
    // `Stdout` would hold bytes back until a newline comes.
    let mut output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    output.write_all(READY.as_bytes())?;
    let requests = daemon.try_clone()?;
    thread::spawn(move || {
        // However the input ends, the client is gone.
        let _ = copy(io::stdin(), &requests);
        let _ = requests.shutdown(Shutdown::Both);
    });
    copy(daemon, output)
}

/// Unlike `io::copy`, this never uses `splice`, which keeps a pipe locked while it waits for the socket.
fn copy(mut from: impl Read, mut to: impl Write) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        match from.read(&mut buffer)? {
            0 => return Ok(()),
            length => to.write_all(&buffer[..length])?,
        }
    }
}
