//! The commits that clients saw acknowledged, and the rules for them.
//!
//! Clients write to a FIFO that the test reads, so a power-off of their host takes no record. All hosts share the machine's clock.
//! An acknowledgement lies between the server's time of the statement and the time at which the test read it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    sync::mpsc::{self, Receiver},
    thread,
};

use nix::{sys::stat::Mode, unistd::mkfifo};

/// Commits ten times a second, and reconnects for ever. psql prints a row once its transaction is acknowledged.
const CLIENT: &str = r#"while :; do
    echo "INSERT INTO commits VALUES (extract(epoch FROM clock_timestamp()) * 1e6)
          RETURNING time, '$CLIENT', current_setting('cluster_name') \watch 0.1" |
        psql -qAt 'host=db user=postgres connect_timeout=2 tcp_user_timeout=2000 keepalives_idle=1 keepalives_interval=1'
    sleep 0.2
done >/watch/acknowledgements
"#;

#[derive(Clone, Debug)]
pub struct Acknowledgement {
    /// When the server ran the statement. It is also the key of the row.
    pub executed_us: u64,
    pub received_us: u64,
    /// The host of the client.
    pub client: String,
    /// The id of the task that answered. No task spans two terms.
    pub server: String,
}

pub struct Acknowledgements {
    directory: PathBuf,
    lines: Receiver<(String, u64)>,
    all: Vec<Acknowledgement>,
}

impl Acknowledgements {
    pub fn watch(lab_directory: &Path) -> Self {
        let directory = lab_directory.join("watch");
        fs::create_dir(&directory).unwrap();
        fs::write(directory.join("client"), CLIENT).unwrap();
        let path = directory.join("acknowledgements");
        mkfifo(&path, Mode::S_IRUSR | Mode::S_IWUSR).unwrap();
        // Open for writing too, so that it has no end while no client runs.
        let fifo = BufReader::new(File::options().read(true).write(true).open(path).unwrap());
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || fifo.lines().map_while(Result::ok).try_for_each(|line| sender.send((line, now_us()))));
        Self { directory, lines, all: Vec::new() }
    }

    /// The end of `rconctl run` for the client on a host.
    pub fn client_arguments(&self, host: &str) -> String {
        let mount = format!("--mount 'type=bind,src={},dst=/watch,readonly'", self.directory.display());
        format!("--env CLIENT={host} --env PGPASSWORD=secret {mount} postgres sh /watch/client")
    }

    /// All so far, in the order of their arrival.
    pub fn all(&mut self) -> &[Acknowledgement] {
        for (line, received_us) in self.lines.try_iter().filter(|(line, _)| !line.is_empty()) {
            let [time, client, server] = line.split('|').collect::<Vec<_>>()[..] else { panic!("a client wrote `{line}`") };
            let (client, server) = (client.to_owned(), server.to_owned());
            self.all.push(Acknowledgement { executed_us: time.parse().unwrap(), received_us, client, server });
        }
        &self.all
    }
}

pub fn now_us() -> u64 {
    std::time::UNIX_EPOCH.elapsed().unwrap().as_micros() as u64
}

/// The last acknowledgement of one server and the first of the next, unless the one surely came before the other.
pub fn find_overlap(all: &[Acknowledgement]) -> Option<[&Acknowledgement; 2]> {
    let mut spans = BTreeMap::new();
    for one in all {
        let [first, last] = spans.entry(&one.server).or_insert([one, one]);
        *first = std::cmp::min_by_key(*first, one, |known| known.executed_us);
        *last = std::cmp::max_by_key(*last, one, |known| known.received_us);
    }
    let mut spans: Vec<_> = spans.into_values().collect();
    spans.sort_by_key(|[first, _]| first.executed_us);
    spans.windows(2).map(|pair| [pair[0][1], pair[1][0]]).find(|[last, first]| last.received_us >= first.executed_us)
}

/// A lost commit, and a stored one that the same server began after it.
pub fn find_gap<'a>(all: &'a [Acknowledgement], stored: &BTreeSet<u64>) -> Option<[&'a Acknowledgement; 2]> {
    let (kept, lost): (Vec<&Acknowledgement>, Vec<_>) = all.iter().partition(|one| stored.contains(&one.executed_us));
    lost.into_iter().find_map(|lost| {
        // The commits of different clients may be concurrent.
        let end_us = |client: &str| if client == lost.client { lost.executed_us } else { lost.received_us };
        let later = kept.iter().find(|kept| kept.server == lost.server && kept.executed_us > end_us(&kept.client))?;
        Some([lost, *later])
    })
}

#[test]
fn an_overlap_of_two_servers_and_a_gap_in_the_lost_commits_are_found() {
    let one = |executed_us: u64, client: &str, server: &str| Acknowledgement {
        executed_us,
        received_us: executed_us + 5,
        client: client.to_owned(),
        server: server.to_owned(),
    };
    let times = |pair: Option<[&Acknowledgement; 2]>| pair.map(|pair| pair.map(|one| one.executed_us));
    let mut all = vec![one(10, "h1", "old"), one(12, "h2", "old"), one(20, "h1", "old"), one(30, "h2", "new")];
    assert_eq!(times(find_overlap(&all)), None);
    assert_eq!(times(find_gap(&all, &BTreeSet::from([12, 30]))), None);
    assert_eq!(times(find_gap(&all, &BTreeSet::from([10, 20, 30]))), Some([12, 20]));
    all.push(one(40, "h1", "old"));
    assert_eq!(times(find_overlap(&all)), Some([40, 30]));
}
