//! `--secret` of a build.

use std::{collections::BTreeSet, ffi::OsString, fs::File, os::unix::ffi::OsStringExt, path::PathBuf};

use rcon_build::limits::SECRET_BYTES;
use rcon_proto::Bytes;
use rcon_types::text::read_bytes;

use crate::report::{Report, invalid, local};

const FORMS: &str = "write id=ID,src=FILE or id=ID,env=VARIABLE";

/// The id and the data of `id=ID[,src=FILE|,env=VARIABLE][,type=file|env]`. An id alone names a variable if that is set, else a file.
/// A file that is read is added to `files`.
pub fn read(flag: &str, variable: impl Fn(&str) -> Option<OsString>, files: &mut BTreeSet<PathBuf>) -> Result<(String, Bytes), Report> {
    // The flag is never quoted: somebody may have put the secret itself there.
    let refuse = |why: &str| invalid(format!("--secret: {why}")).with_hint(FORMS.to_owned());
    let (mut id, mut source, mut is_variable) = (None, None, None);
    for field in flag.split(',') {
        let (key, value) = field.split_once('=').ok_or_else(|| refuse("a field is not KEY=VALUE"))?;
        match (key.to_ascii_lowercase().as_str(), value) {
            ("id", _) => id = Some(value),
            ("src" | "source", _) => source = Some(value),
            ("env", _) => (source, is_variable) = (Some(value), Some(true)),
            ("type", "env" | "file") => is_variable = is_variable.or(Some(value == "env")),
            ("type", _) => return Err(refuse("`type` is neither file nor env")),
            _ => return Err(refuse("a key is none of id, src, env and type")),
        }
    }
    let id = id.filter(|id| !id.is_empty()).ok_or_else(|| refuse("`id` is missing"))?;
    let name = source.unwrap_or(id);
    let data = if is_variable.unwrap_or_else(|| source.is_none() && variable(id).is_some()) {
        variable(name).ok_or_else(|| refuse(&format!("the variable of secret `{id}` is not set")))?.into_vec()
    } else {
        files.insert(name.into());
        let data = File::open(name).and_then(|file| read_bytes(file, SECRET_BYTES));
        data.map_err(|error| local(format!("could not read the file of secret `{id}`"), &error).with_hint(FORMS.to_owned()))?
    };
    Ok((id.to_owned(), data.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_comes_from_a_file_or_a_variable_and_no_error_quotes_the_flag() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "from file\r\n").unwrap();
        let secret = |flag: &str| {
            read(
                &flag.replace("PATH", file.path().to_str().unwrap()),
                |name| (name == "TOKEN").then(|| "from variable".into()),
                &mut BTreeSet::new(),
            )
        };
        for (flag, id, data) in [
            ("id=a,src=PATH", "a", "from file\r\n"),
            ("type=file,source=PATH,id=TOKEN", "TOKEN", "from file\r\n"),
            ("id=a,env=TOKEN", "a", "from variable"),
            ("id=a,type=env,src=TOKEN", "a", "from variable"),
            ("id=TOKEN", "TOKEN", "from variable"),
        ] {
            assert_eq!(secret(flag).unwrap(), (id.to_owned(), Bytes::from(data)), "{flag}");
        }
        for flag in ["hunter2", "src=PATH", "id=a,value=hunter2", "id=a,env=hunter2", "id=a,src=hunter2", "id=a,src=/dev/zero"] {
            assert!(!secret(flag).unwrap_err().to_string().contains("hunter2"), "{flag}");
        }
    }
}
