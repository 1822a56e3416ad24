//! Which numbers of the host the users and groups of containers have, where they have not the host's own (`userns-remap`).

use serde::{Deserialize, Serialize};

/// What the kernel shows for an owner that has no number here (`/proc/sys/kernel/overflowuid`).
const NOBODY: u32 = 65_534;

/// Numbers of the host that stand for 0, 1, 2 … of the containers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostIds {
    /// That of the containers' root.
    pub first: u32,
    /// How many there are.
    pub count: u32,
}

impl HostIds {
    /// The host's number for one of a container, if it has one.
    #[must_use]
    pub fn on_host(self, inside: u32) -> Option<u32> {
        if inside < self.count { self.first.checked_add(inside) } else { None }
    }

    /// The same; who has none is the container's nobody.
    #[must_use]
    pub fn on_host_or_nobody(self, inside: u32) -> u32 {
        self.on_host(inside).or_else(|| self.on_host(NOBODY)).unwrap_or(self.first)
    }

    /// A container's number for one of the host; everybody else is nobody there.
    #[must_use]
    pub fn inside(self, on_host: u32) -> u32 {
        on_host.checked_sub(self.first).filter(|inside| *inside < self.count).unwrap_or(NOBODY)
    }

    /// Those that a name has in `/etc/subuid` or `/etc/subgid` (subuid(5)): of several ranges the largest. `names` are the user's name and
    /// number, either of which may stand there.
    #[must_use]
    pub fn subordinate(text: &str, names: &[&str]) -> Option<Self> {
        ranges(text).filter(|(name, _)| names.contains(name)).map(|(_, ids)| ids).max_by_key(|ids| ids.count)
    }

    /// The first range of this length, from `least` on, that nobody has in such a file.
    #[must_use]
    pub fn free(text: &str, least: u32, count: u32) -> Option<Self> {
        let mut taken: Vec<Self> = ranges(text).map(|(_, ids)| ids).collect();
        taken.sort_by_key(|ids| ids.first);
        let mut first = least;
        for ids in taken {
            if first.checked_add(count)? <= ids.first {
                break;
            }
            first = first.max(ids.first.checked_add(ids.count)?);
        }
        // The last number is the kernel's word for none.
        first.checked_add(count).map(|_| Self { first, count })
    }
}

/// Lines `NAME:FIRST:COUNT`; what is none is passed over.
fn ranges(text: &str) -> impl Iterator<Item = (&str, HostIds)> {
    text.lines().filter_map(|line| {
        let [name, first, count] = line.trim().split(':').collect::<Vec<_>>()[..] else { return None };
        let ids = HostIds { first: first.parse().ok()?, count: count.parse().ok()? };
        (ids.count > 0).then_some((name, ids))
    })
}

/// The users and groups of containers on the host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdMap {
    /// Users.
    pub users: HostIds,
    /// Groups.
    pub groups: HostIds,
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "# none\nanna:100000:65536\nbroken:1\nremap:300000:1000\n1000:500000:65536\nremap:200000:65536\n";

    #[test]
    fn a_name_or_number_has_its_largest_range() {
        assert_eq!(HostIds::subordinate(FILE, &["remap"]), Some(HostIds { first: 200_000, count: 65_536 }));
        assert_eq!(HostIds::subordinate(FILE, &["bob", "1000"]), Some(HostIds { first: 500_000, count: 65_536 }));
        assert_eq!(HostIds::subordinate(FILE, &["bob"]), None);
    }

    #[test]
    fn a_free_range_overlaps_with_nobodys() {
        let free = |text, least| HostIds::free(text, least, 65_536).map(|ids| ids.first);
        assert_eq!(free("", 100_000), Some(100_000));
        assert_eq!(free(FILE, 100_000), Some(301_000));
        assert_eq!(free("a:100000:10\nb:100010:10\n", 100_000), Some(100_020));
        assert_eq!(free("a:4294900000:60000\n", 4_294_900_000), None);
    }

    #[test]
    fn numbers_go_out_and_come_back_and_strangers_are_nobody() {
        let ids = HostIds { first: 100_000, count: 65_536 };
        assert_eq!((ids.on_host(0), ids.on_host(33), ids.on_host(65_536)), (Some(100_000), Some(100_033), None));
        assert_eq!((ids.inside(100_033), ids.inside(0), ids.inside(165_536)), (33, NOBODY, NOBODY));
    }
}
