//! Making files in the name of a container's root who has another number here.

use nix::unistd::{Gid, Uid, setfsgid, setfsuid};
use rcon_types::id_map::IdMap;
use rustix::thread::{CapabilitySets, capabilities, set_capabilities};

/// What the calling thread makes from now on belongs to the root of containers with these ids; its rights over files stay. For the rest of
/// the thread's life.
///
/// # Errors
/// When the kernel refuses.
pub fn act_as_root_of(ids: &IdMap) -> rustix::io::Result<()> {
    let (user, group) = (Uid::from_raw(ids.users.first), Gid::from_raw(ids.groups.first));
    setfsgid(group);
    setfsuid(user);
    // Who may not is not told, but for what they give back: who it was before.
    if (setfsuid(user), setfsgid(group)) != (user, group) {
        return Err(rustix::io::Errno::PERM);
    }
    // The kernel takes rights over files away with root's number (capabilities(7), "Effect of user ID changes on capabilities").
    let have = capabilities(None)?;
    set_capabilities(None, CapabilitySets { effective: have.permitted, ..have })
}
