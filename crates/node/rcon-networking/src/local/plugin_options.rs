//! The options of the driver `cni`.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    path::PathBuf,
};

use rcon_types::{Failure, FailureKind, text::read_text};

use super::options::OptionError;

/// The longest list of plugins that is read, in bytes.
const LIST_BYTES: usize = 256 * 1024;

/// Which plugins make a network.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PluginOptions {
    /// The file that lists them. It is read once, when the network is made.
    pub conflist: Option<PathBuf>,
}

impl PluginOptions {
    /// Understands the options of a network.
    ///
    /// # Errors
    /// Where one is unknown or makes no sense: none is ever ignored.
    pub fn parse(given: &BTreeMap<String, String>) -> Result<Self, OptionError> {
        let mut options = Self::default();
        for (option, value) in given {
            match option.as_str() {
                "conflist" if value.starts_with('/') => options.conflist = Some(value.into()),
                "conflist" => {
                    return Err(OptionError::Value {
                        option: option.clone(),
                        value: value.clone(),
                        expected: "an absolute path of a file on this host",
                    });
                }
                _ => return Err(OptionError::Unknown { driver: "cni", option: option.clone() }),
            }
        }
        Ok(options)
    }

    /// The list's text.
    ///
    /// # Errors
    /// When the file cannot be read, or is too long to be a list.
    pub fn read(&self) -> Result<Option<String>, Failure> {
        let Some(path) = &self.conflist else { return Ok(None) };
        let failed = |error: io::Error| {
            Failure::new(FailureKind::InvalidArgument, error.to_string())
                .during(format!("could not read the CNI configuration list `{}`", path.display()))
        };
        // Nobody waits for what a pipe may say one day.
        let file =
            fs::metadata(path).and_then(|found| if found.is_file() { File::open(path) } else { Err(io::ErrorKind::InvalidInput.into()) });
        file.and_then(|file| read_text(file, LIST_BYTES)).map(Some).map_err(failed)
    }
}
