//! Thirty Dockerfiles, built by two engines and compared: files, owners, modes and configuration. For the tests and `bench build`.

mod description;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use description::Description;

use crate::error::LabError;
use crate::lab::Lab;
use crate::rootfs;

/// One build, or the export of all images, on a starved machine.
const DEADLINE: Duration = Duration::from_secs(240);
/// Debian's client has BuildKit's built in; later ones need Buildx.
const BUILDKIT_CLIENT: &str = "/usr/bin/docker";

/// A Dockerfile, and how it is built.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Case {
    /// Also the name of its image.
    pub name: &'static str,
    /// Whether Docker's classic builder lacks its syntax.
    pub needs_buildkit: bool,
    /// Flags of `build`, for a shell in the context.
    pub flags: &'static str,
    dockerfile: &'static str,
    dockerignore: Option<&'static str>,
}

/// All cases.
pub fn cases() -> Vec<Case> {
    let case = |text: &'static str| {
        let (heading, files) = text.split_once('\n').unwrap_or((text, ""));
        let (name, rest) = heading.split_once(' ').unwrap_or((heading, ""));
        let (dockerfile, dockerignore) = files.split_once("--- .dockerignore\n").map_or((files, None), |(one, other)| (one, Some(other)));
        Case { name, needs_buildkit: rest.starts_with("buildkit"), flags: rest.trim_start_matches("buildkit"), dockerfile, dockerignore }
    };
    include_str!("cases.txt").split("\n=== ").skip(1).map(case).collect()
}

/// An engine on a host of a lab, with the base image of the cases.
#[derive(Debug)]
pub struct ImageBuilder<'a> {
    lab: &'a Lab,
    host: &'a str,
    /// The start of a command line that understands Docker's words.
    client: String,
}

impl<'a> ImageBuilder<'a> {
    /// Imports the base image with `client`, such as `rconctl`. The first call in a lab writes the contexts.
    pub fn new(lab: &'a Lab, host: &'a str, client: &str) -> Result<Self, LabError> {
        let builder = Self { lab, host, client: client.to_owned() };
        let base = builder.directory().join("base");
        if !base.exists() {
            rootfs::make(&base, "a page\n")?;
            cases().iter().try_for_each(|case| builder.write_context(case))?;
        }
        builder.shell(&base, &format!("tar -c . | {client} import - base"))?;
        Ok(builder)
    }

    /// Builds a case with the client's `build`. A Docker client uses the classic builder.
    pub fn build(&self, case: &Case) -> Result<(), LabError> {
        self.build_with(case, &format!("DOCKER_BUILDKIT=0 {} build -t {} {} .", self.client, case.name, case.flags))
    }

    /// Builds a case on a real Engine: with BuildKit if it needs that, else with the classic builder.
    pub fn build_reference(&self, case: &Case) -> Result<(), LabError> {
        if !case.needs_buildkit {
            return self.build(case);
        }
        let client = self.client.replacen("docker", BUILDKIT_CLIENT, 1);
        self.build_with(case, &format!("DOCKER_BUILDKIT=1 {client} build -t {} {} .", case.name, case.flags))
    }

    /// Runs a script in the context of a case. It must leave an image with the case's name.
    pub fn build_with(&self, case: &Case, script: &str) -> Result<(), LabError> {
        self.shell(&self.context(case), script)
    }

    /// Reads the image of a case, and removes it.
    pub fn take(&self, case: &Case) -> Result<Description, LabError> {
        let (client, name) = (&self.client, case.name);
        self.shell(
            &self.directory(),
            &format!("rm -rf saved && mkdir saved && {client} save {name} | tar -xC saved && {client} rmi {name}"),
        )?;
        Description::of_saved(&self.directory().join("saved"))
    }

    fn directory(&self) -> PathBuf {
        self.lab.directory().join("dockerfiles")
    }

    fn context(&self, case: &Case) -> PathBuf {
        self.directory().join("contexts").join(case.name)
    }

    fn write_context(&self, case: &Case) -> Result<(), LabError> {
        let context = self.context(case);
        let written = fs::create_dir_all(&context)
            .and_then(|()| fs::write(context.join("Dockerfile"), case.dockerfile))
            .and_then(|()| case.dockerignore.map_or(Ok(()), |text| fs::write(context.join(".dockerignore"), text)));
        written.map_err(|error| LabError::file("fill", &context, error))?;
        self.shell(&context, include_str!("context.sh"))
    }

    fn shell(&self, directory: &Path, script: &str) -> Result<(), LabError> {
        let config = self.directory().join("docker-config");
        let script = format!("set -eo pipefail; exec >&2; cd {}; export DOCKER_CONFIG={}\n{script}", directory.display(), config.display());
        self.lab.run_within(self.host, &["bash", "-c", &script], DEADLINE)?.success().map(drop)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn there_are_thirty_cases_with_names_of_their_own() {
        let cases = cases();
        assert_eq!((cases.len(), cases.iter().map(|case| case.name).collect::<BTreeSet<_>>().len()), (30, 30));
        assert!(cases.iter().all(|case| case.dockerfile.to_uppercase().contains("FROM ")));
    }
}
