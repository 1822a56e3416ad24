//! Projects in memory, below `/app`.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use rcon_compose::{Diagnostics, Host, Options, Problem, Project, Stack, load};
use rcon_proto::v1;

pub struct Files {
    pub options: Options,
    files: BTreeMap<PathBuf, Vec<u8>>,
    variables: BTreeMap<String, String>,
}

/// A project of one file.
pub fn compose(text: impl AsRef<[u8]>) -> Files {
    let options = Options { directory: "/app".into(), files: vec!["compose.yaml".into()], ..Options::default() };
    Files { options, files: BTreeMap::new(), variables: BTreeMap::new() }.file("compose.yaml", text).variable("HOME", "/home/ada")
}

/// A project with the service `web`, whose keys are in flow style on line 2.
pub fn web(keys: &str) -> Files {
    compose(format!("services:\n  web: {{image: nginx, {keys}}}\n"))
}

impl Host for Files {
    fn read(&self, path: &Path, limit_bytes: usize) -> io::Result<Vec<u8>> {
        rcon_types::text::read_bytes(self.files.get(path).ok_or(io::ErrorKind::NotFound)?.as_slice(), limit_bytes)
    }

    fn variable(&self, name: &str) -> Option<String> {
        self.variables.get(name).cloned()
    }
}

impl Files {
    pub fn file(mut self, name: &str, text: impl AsRef<[u8]>) -> Self {
        self.files.insert(Path::new("/app").join(name), text.as_ref().to_vec());
        self
    }

    pub fn variable(mut self, name: &str, value: &str) -> Self {
        self.variables.insert(name.to_owned(), value.to_owned());
        self
    }

    /// Adds a second Compose file.
    pub fn overridden(mut self, text: &str) -> Self {
        self.options.files.push("override.yaml".into());
        self.file("override.yaml", text)
    }

    #[track_caller]
    pub fn project(&self) -> Project {
        let mut diagnostics = Diagnostics::default();
        let project = load(self, &self.options, &mut diagnostics);
        assert_eq!(lines(&diagnostics.errors), [""; 0]);
        project.unwrap()
    }

    #[track_caller]
    pub fn yaml(&self) -> String {
        self.project().to_yaml()
    }

    /// The stack `shop`.
    #[track_caller]
    pub fn stack(&self) -> Stack {
        let mut diagnostics = Diagnostics::default();
        let stack = self.project().convert(self, "shop", &mut diagnostics);
        assert_eq!(lines(&diagnostics.errors), [""; 0]);
        stack
    }

    #[track_caller]
    pub fn request(&self) -> v1::DeployRequest {
        self.stack().request(self, v1::ImageResolution::Always, &mut Diagnostics::default())
    }

    #[track_caller]
    pub fn spec(&self, name: &str) -> v1::ServiceSpec {
        self.stack().services.into_iter().map(|service| service.spec).find(|spec| spec.name == format!("shop_{name}")).unwrap()
    }

    /// That of the service `web`.
    #[track_caller]
    pub fn container(&self) -> v1::CreateContainerRequest {
        self.spec("web").task.unwrap().container.unwrap()
    }

    /// What loading, converting and reading the secrets finds.
    pub fn diagnostics(&self) -> Diagnostics {
        let mut diagnostics = Diagnostics::default();
        if let Some(project) = load(self, &self.options, &mut diagnostics) {
            for secret in project.convert(self, "shop", &mut diagnostics).secrets {
                secret.request(self, &mut diagnostics);
            }
        }
        diagnostics
    }

    /// The only error, with its hint.
    #[track_caller]
    pub fn error(&self) -> String {
        let errors = lines(&self.diagnostics().errors);
        assert_eq!(errors.len(), 1, "{errors:#?}");
        errors.concat()
    }
}

pub fn lines<'a>(problems: impl IntoIterator<Item = &'a Problem>) -> Vec<String> {
    problems.into_iter().map(Problem::to_string).collect()
}

#[track_caller]
pub fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "`{part}` is not in:\n{text}");
    }
}
