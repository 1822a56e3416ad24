//! Between a host and its registry: counts what is asked for, and spoils what it is told to.

use std::{
    fmt,
    fs::File,
    io::{self, BufRead, BufReader, Write},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{Arc, Mutex, MutexGuard, mpsc},
    thread,
    time::Duration,
};

use nix::sched::{CloneFlags, setns};
use rcon_lab::Lab;

/// Blobs below this size (configurations) are left alone.
const SMALL_BYTES: u64 = 4096;

/// What happens to the next large blob, or manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// The connection ends after so many bytes.
    Cut(u64),
    /// One of its bytes is another one.
    Flip,
    /// The next manifest has no end.
    Endless,
}

/// A proxy for HTTP that serves one request a connection.
#[derive(Debug)]
pub struct Troublemaker {
    /// HOST:PORT to be used instead of the registry's.
    pub address: String,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    troubles: Mutex<Vec<Trouble>>,
    requests: Mutex<Vec<String>>,
    refusals: Mutex<Vec<(String, u16)>>,
    delay: Mutex<Duration>,
    interceptor: Mutex<Option<Interceptor>>,
}

type Answerer = dyn Fn(&str, bool) -> Option<Vec<u8>> + Send;

struct Interceptor(Box<Answerer>);

impl fmt::Debug for Interceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Interceptor")
    }
}

/// An HTTP response, for [`Troublemaker::intercept`].
pub fn response(status: u16, headers: &[&str], body: &[u8]) -> Vec<u8> {
    let headers: String = headers.iter().flat_map(|header| [*header, "\r\n"]).collect();
    let head = format!("HTTP/1.1 {status} Intercepted\r\n{headers}Content-Length: {}\r\nConnection: close\r\n\r\n", body.len());
    [head.as_bytes(), body].concat()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap()
}

impl Troublemaker {
    /// Stands before a registry of a host, at an address of that host. It ends with the test.
    pub fn before(lab: &Lab, host: &str, registry: &str, address: &str) -> Self {
        let status = lab.status().unwrap();
        let namespace = status.hosts.iter().find(|one| one.name == host).and_then(|one| one.netns.clone()).unwrap();
        let (shared, registry, ours_at) = (Arc::new(Shared::default()), registry.to_owned(), address.to_owned());
        let (sender, address) = mpsc::channel();
        let ours = shared.clone();
        thread::spawn(move || {
            // Of this thread, and of those that it starts.
            setns(File::open(namespace).unwrap(), CloneFlags::CLONE_NEWNET).unwrap();
            let listener = TcpListener::bind((ours_at.as_str(), 0)).unwrap();
            sender.send(listener.local_addr().unwrap().to_string()).unwrap();
            for client in listener.incoming().flatten() {
                let (shared, registry) = (ours.clone(), registry.clone());
                thread::spawn(move || {
                    if let Err(error) = serve(client, &registry, &shared) {
                        eprintln!("troublemaker: {error}");
                    }
                });
            }
        });
        Self { address: address.recv().unwrap(), shared }
    }

    /// Spoils the next large blobs, in this order.
    pub fn make(&self, troubles: &[Trouble]) {
        lock(&self.shared.troubles).extend(troubles);
    }

    /// Answers the next request whose method and path start so with a status, and does not pass it on.
    pub fn refuse(&self, request: &str, status: u16) {
        lock(&self.shared.refusals).push((request.to_owned(), status));
    }

    /// Asks a function for the response to each request from now on. It gets the method and path, and whether the request has an
    /// `Authorization`. A request that it does not answer is passed on.
    pub fn intercept(&self, answer: impl Fn(&str, bool) -> Option<Vec<u8>> + Send + 'static) {
        *lock(&self.shared.interceptor) = Some(Interceptor(Box::new(answer)));
    }

    /// Holds every request from now on for so long.
    pub fn delay(&self, delay: Duration) {
        *lock(&self.shared.delay) = delay;
    }

    /// The refusals that no request has met yet.
    pub fn pending_refusals(&self) -> Vec<(String, u16)> {
        lock(&self.shared.refusals).clone()
    }

    /// What was asked for since the last time: method, path, and from which byte on.
    pub fn requests(&self) -> Vec<String> {
        std::mem::take(&mut lock(&self.shared.requests))
    }
}

fn serve(client: TcpStream, registry: &str, shared: &Shared) -> io::Result<()> {
    let mut from_client = BufReader::new(client.try_clone()?);
    let mut head = Vec::new();
    loop {
        let mut line = String::new();
        if from_client.read_line(&mut line)? == 0 {
            return Ok(());
        }
        if line == "\r\n" {
            break;
        }
        head.push(line);
    }
    let request =
        head.first().map(|line| line.rsplit_once(' ').map_or(line.as_str(), |(request, _)| request).to_owned()).unwrap_or_default();
    let range = head.iter().find(|line| line.to_ascii_lowercase().starts_with("range:")).map_or("", |line| line.trim());
    lock(&shared.requests).push(format!("{request} {range}").trim().to_owned());
    let delay = *lock(&shared.delay);
    thread::sleep(delay);
    let refusal = {
        let mut refusals = lock(&shared.refusals);
        refusals.iter().position(|(start, _)| request.starts_with(start)).map(|at| refusals.remove(at))
    };
    if let Some((_, status)) = refusal {
        write!(&client, "HTTP/1.1 {status} Refused\r\nRetry-After: 0\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")?;
        // Closing with unread data would reset the connection before the answer is read.
        return io::copy(&mut from_client, &mut io::sink()).map(drop);
    }
    let is_authorized = head.iter().any(|line| line.to_ascii_lowercase().starts_with("authorization:"));
    let intercepted = lock(&shared.interceptor).as_ref().and_then(|interceptor| (interceptor.0)(&request, is_authorized));
    if let Some(response) = intercepted {
        let length = head.iter().find_map(|line| line.to_ascii_lowercase().strip_prefix("content-length:")?.trim().parse::<u64>().ok());
        io::copy(&mut io::Read::take(&mut from_client, length.unwrap_or(0)), &mut io::sink())?;
        return (&client).write_all(&response);
    }
    if request.starts_with("GET")
        && request.contains("/manifests/")
        && lock(&shared.troubles).pop_if(|trouble| *trouble == Trouble::Endless).is_some()
    {
        return send_for_ever(client);
    }
    head.retain(|line| !line.to_ascii_lowercase().starts_with("connection:"));

    let mut server = TcpStream::connect(registry)?;
    server.write_all(format!("{}Connection: close\r\n\r\n", head.concat()).as_bytes())?;
    let mut upward = server.try_clone()?;
    // Ends with the client's connection.
    thread::spawn(move || io::copy(&mut from_client, &mut upward));
    let answered = answer(BufReader::new(server), client.try_clone()?, request.contains("/blobs/"), shared);
    // The client may have left first.
    let _ = client.shutdown(Shutdown::Both);
    answered
}

/// Ends when nobody reads any more.
fn send_for_ever(mut client: TcpStream) -> io::Result<()> {
    client.write_all(b"HTTP/1.1 200 OK\r\nContent-Type: application/vnd.oci.image.manifest.v1+json\r\n\r\n")?;
    while client.write_all(&[b' '; 64 << 10]).is_ok() {}
    Ok(())
}

fn answer(mut server: impl BufRead, mut client: TcpStream, is_blob: bool, shared: &Shared) -> io::Result<()> {
    let mut length = 0;
    loop {
        let mut line = String::new();
        let read = server.read_line(&mut line)?;
        client.write_all(line.as_bytes())?;
        if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().unwrap_or(0);
        }
        if read == 0 || line == "\r\n" {
            break;
        }
    }
    let trouble = if is_blob && length > SMALL_BYTES {
        let mut troubles = lock(&shared.troubles);
        (!troubles.is_empty()).then(|| troubles.remove(0))
    } else {
        None
    };
    match trouble {
        None => {}
        Some(Trouble::Cut(bytes)) => return io::copy(&mut server.take(bytes), &mut client).map(drop),
        Some(Trouble::Flip) => {
            let mut byte = [0];
            server.read_exact(&mut byte)?;
            client.write_all(&[byte[0] ^ 0x40])?;
        }
        Some(Trouble::Endless) => {}
    }
    io::copy(&mut server, &mut client).map(drop)
}
