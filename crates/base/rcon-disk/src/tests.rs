use std::{fs, io::Write, os::unix::fs::FileExt};

use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
};

use super::*;
use crate::reserve::SPARES;

/// Runs `test` with a data directory on a small tmpfs that has a reserve, in a mount namespace of its own.
fn on_a_small_disk(test: fn(&Path)) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().to_owned();
    let thread = std::thread::spawn(move || {
        let none = None::<&str>;
        unshare(CloneFlags::CLONE_NEWNS)?;
        mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none)?;
        mount(Some("tmpfs"), &path, Some("tmpfs"), MsFlags::empty(), Some("size=4m,nr_inodes=200"))?;
        Reserve::of(&path).replenish().unwrap();
        test(&path);
        Ok::<_, nix::Error>(())
    });
    if let Err(error) = thread.join().unwrap() {
        eprintln!("SKIPPED: a small disk needs a mount namespace ({error})");
    }
}

/// Takes all free blocks and inodes.
fn fill(disk: &Path) {
    let mut filler = File::options().append(true).create(true).open(disk.join("filler")).unwrap();
    while filler.write_all(&[1; 4096]).is_ok() {}
    (0..).map(|number| File::create(disk.join(format!("filler-{number}")))).find(Result::is_err);
    assert_eq!(available_bytes(disk).unwrap(), 0);
}

fn replace(path: &Path, bytes: &[u8], priority: Priority) -> io::Result<()> {
    replace_if_full(Err(Errno::NOSPC.into()), path, bytes, priority)
}

fn unused_spares(disk: &Path) -> usize {
    let files = fs::read_dir(disk.join("disk-reserve")).unwrap().map(|entry| entry.unwrap().metadata().unwrap());
    files.filter(|file| file.len() == 0 && file.blocks() > 0).count()
}

#[test]
fn a_preallocated_file_grows_on_a_full_disk() {
    on_a_small_disk(|disk| {
        let file = File::create(disk.join("log")).unwrap();
        preallocate(&file, 1 << 20).unwrap();
        assert_eq!(file.metadata().unwrap().len(), 0);
        fill(disk);
        file.write_all_at(&vec![1; 1 << 20], 0).unwrap();
        assert!(is_full(&preallocate(&file, 2 << 20).unwrap_err()));
    });
}

#[test]
fn a_file_is_replaced_any_number_of_times_while_every_free_block_is_taken() {
    on_a_small_disk(|disk| {
        let path = disk.join("index");
        fs::write(&path, "first").unwrap();
        for round in 0..3 * SPARES {
            fill(disk);
            let text = "x".repeat(100 - round);
            replace(&path, text.as_bytes(), Priority::Background).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), text);
        }
        assert_eq!(unused_spares(disk), SPARES - 1);
    });
}

#[test]
fn a_file_larger_than_a_spare_one_gets_the_space_of_others() {
    on_a_small_disk(|disk| {
        fill(disk);
        replace(&disk.join("index"), &[7; 40_000], Priority::Essential).unwrap();
        assert_eq!(fs::read(disk.join("index")).unwrap(), [7; 40_000]);
    });
}

#[test]
fn a_hard_link_to_an_earlier_version_is_not_overwritten() {
    on_a_small_disk(|disk| {
        let (path, backup) = (disk.join("index"), disk.join("backup"));
        fs::write(&path, "first").unwrap();
        fs::hard_link(&path, &backup).unwrap();
        replace(&path, b"second", Priority::Essential).unwrap();
        replace(&path, b"third", Priority::Essential).unwrap();
        assert_eq!(fs::read_to_string(backup).unwrap(), "first");
    });
}

#[test]
fn background_writes_leave_half_of_the_reserve_and_it_returns_with_free_space() {
    on_a_small_disk(|disk| {
        let reserve = Reserve::of(disk);
        let make = |name: usize, priority| {
            fill(disk);
            reserve.retry(priority, |error| is_full(error), || fs::create_dir(disk.join(name.to_string())))
        };
        assert_eq!((0..SPARES).filter(|name| make(*name, Priority::Background).is_ok()).count(), SPARES / 2);
        make(SPARES, Priority::Essential).unwrap();
        reserve.replenish().unwrap();
        assert_eq!(unused_spares(disk), SPARES / 2 - 1);

        let entries = fs::read_dir(disk).unwrap().map(|entry| entry.unwrap().path());
        entries.filter(|path| path.is_file()).for_each(|path| fs::remove_file(path).unwrap());
        reserve.replenish().unwrap();
        assert_eq!(unused_spares(disk), SPARES);
    });
}

#[test]
fn other_errors_do_not_use_the_reserve() {
    on_a_small_disk(|disk| {
        let denied = replace_if_full(Err(Errno::ACCESS.into()), &disk.join("index"), b"text", Priority::Essential);
        assert_eq!(denied.unwrap_err().kind(), io::ErrorKind::PermissionDenied);
        Reserve::of(disk).retry(Priority::Essential, |error| is_full(error), || File::open(disk.join("index"))).unwrap_err();
        assert_eq!(unused_spares(disk), SPARES);
    });
}
