//! What `swarm provision` reads: the reports of hosts, the names and checksums of packages, and versions, whose order must be consistent.
#![no_main]

use libfuzzer_sys::fuzz_target;
use rcon_provision::{Address, Login, Package, REPORT_BEGINS, ReleaseFile, System, Version};

fuzz_target!(|input: (&str, &str)| {
    let report = format!("{REPORT_BEGINS}\n{}\nend=yes", input.0);
    let _ = (Login::parse(&report), System::parse(&report), Package::of_file_name(input.0), Address::parse(input.0));
    assert!(ReleaseFile::list(&format!("{:064}  {}", 0, input.0)).iter().all(|file| !file.name.contains('/')));
    if let (Some(a), Some(b)) = (Version::parse(input.0), Version::parse(input.1)) {
        assert_eq!(a.compare(&b), b.compare(&a).reverse());
    }
});
