//! Compose files with their `.env` and the files that they include, extend or take variables from.
#![no_main]

use std::{io, path::Path};

use libfuzzer_sys::fuzz_target;
use rcon_compose::{Diagnostics, Host, Options, load};

/// The input is up to three files, separated by the byte 0xff: `compose.yaml`, `.env`, and one that has every other name.
struct Files<'a>(&'a [u8]);

impl Host for Files<'_> {
    fn read(&self, path: &Path, _: usize) -> io::Result<Vec<u8>> {
        let index = ["/app/compose.yaml", "/app/.env"].iter().position(|name| path == Path::new(name)).unwrap_or(2);
        Ok(self.0.splitn(3, |byte| *byte == 0xff).nth(index).ok_or(io::ErrorKind::NotFound)?.to_vec())
    }

    fn variable(&self, name: &str) -> Option<String> {
        (name == "HOME").then(|| "/home/user".to_owned())
    }
}

fuzz_target!(|bytes: &[u8]| {
    for skip_interpolation in [false, true] {
        let options = Options { directory: "/app".into(), files: vec!["compose.yaml".into()], skip_interpolation, ..Options::default() };
        let mut diagnostics = Diagnostics::default();
        let project = load(&Files(bytes), &options, &mut diagnostics);
        assert_eq!(project.is_some(), diagnostics.errors.is_empty());
        if let Some(project) = project {
            assert!(!project.to_yaml().contains(|c: char| c.is_control() && c != '\n'));
            project.convert(&Files(bytes), "app", &mut diagnostics);
        }
        assert!(diagnostics.errors.iter().chain(&diagnostics.warnings).all(|problem| !problem.to_string().contains('\x1b')));
    }
});
