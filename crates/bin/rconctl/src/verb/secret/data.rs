//! Reads the data of a secret or config. It is stored byte for byte: no newline or byte order mark is removed.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

use rcon_proto::{Bytes, secrets::check_size, v1::SecretKind};

use crate::report::{Report, invalid, local};

/// The content of a file, or of standard input for `-`.
pub fn read(kind: SecretKind, file: &Path) -> Result<Bytes, Report> {
    let noun = kind.noun();
    let data = if file.as_os_str() == "-" {
        read_limited(kind, io::stdin().lock()).map_err(|error| local(format!("could not read the {noun} from standard input"), &error))?
    } else {
        // The path is not quoted: a common mistake is to give the secret itself in its place.
        let what = format!("could not read the {noun}'s file; give a file's path, or `-` for standard input");
        File::open(file).and_then(|file| read_limited(kind, file)).map_err(|error| local(what, &error))?
    };
    check_size(kind, data.len()).map_err(invalid)?;
    Ok(data.into())
}

/// Reads one byte more than the limit, to tell that it is exceeded.
fn read_limited(kind: SecretKind, source: impl Read) -> io::Result<Vec<u8>> {
    let mut data = Vec::new();
    source.take(kind.max_bytes() as u64 + 1).read_to_end(&mut data)?;
    Ok(data)
}
