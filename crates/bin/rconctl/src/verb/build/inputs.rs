//! What a build reads on this machine while it runs.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
};

use rcon_build::transfer::LOCAL;
use rcon_proto::v1;

use super::{context::Context, directory::Directory, private::PrivateFiles, ssh::Keys, upload::Upload, used::Used};
use crate::report::{Report, invalid};

/// The contexts and SSH keys of a build.
pub struct Inputs {
    main: Context,
    /// The additional contexts that are directories, by name.
    named: BTreeMap<String, Directory>,
    /// By id.
    pub ssh: BTreeMap<String, Keys>,
    /// The files of secrets and SSH keys, which are left out of the directories.
    pub secret_files: BTreeSet<PathBuf>,
    /// Files of variables, which are guarded as those named `.env` are.
    pub env_files: BTreeSet<PathBuf>,
}

impl Inputs {
    /// Only the main context.
    pub const fn new(main: Context) -> Self {
        Self { main, named: BTreeMap::new(), ssh: BTreeMap::new(), secret_files: BTreeSet::new(), env_files: BTreeSet::new() }
    }

    /// The same inputs for another build. `None` if the context is an archive, which can be read only once.
    pub fn try_clone(&self) -> Option<Self> {
        let main = match &self.main {
            Context::Directory(main) => Context::Directory(main.clone()),
            Context::Repository => Context::Repository,
            Context::Archive(_) => return None,
        };
        let (secret_files, env_files) = (self.secret_files.clone(), self.env_files.clone());
        Some(Self { main, named: self.named.clone(), ssh: self.ssh.clone(), secret_files, env_files })
    }

    /// Adds a directory as an additional context. Its own `.dockerignore` applies.
    pub fn add_directory(&mut self, name: &str, path: &Path) -> Result<(), Report> {
        self.named.insert(name.to_owned(), Directory::open(path, None)?);
        Ok(())
    }

    /// Adds the socket of an SSH agent, key files, or without paths the user's agent.
    pub fn add_ssh(&mut self, id: &str, paths: Vec<PathBuf>) -> Result<(), Report> {
        self.secret_files.extend(paths.iter().cloned());
        match self.ssh.insert(id.to_owned(), Keys::find(id, paths)?) {
            Some(_) => Err(invalid(format!("SSH id `{id}` is given twice")).with_hint(format!("list its keys together: {id}=KEY,KEY"))),
            None => Ok(()),
        }
    }

    /// Names them in a request.
    pub fn announce(&self, head: &mut v1::BuildHead) {
        if let Context::Directory(main) = &self.main {
            head.directories.push(main.describe(""));
        }
        head.directories.extend(self.named.iter().map(|(name, directory)| directory.describe(name)));
        head.contexts.extend(self.named.keys().map(|name| (name.clone(), LOCAL.to_owned())));
        head.ssh_ids = self.ssh.keys().cloned().collect();
    }

    /// The images that a build of these inputs reads. None if the Dockerfile is inside an archive.
    pub fn base_images(&self, head: &v1::BuildHead) -> BTreeSet<String> {
        let mut head = head.clone();
        self.announce(&mut head);
        super::logins::named_images(head.dockerfile_text.as_deref().unwrap_or_default(), &head)
    }

    /// Sends the contexts in the order in which they were announced. Blocks.
    pub fn send(mut self, upload: &mut Upload) -> io::Result<()> {
        match self.main {
            // The empty name sorts first.
            Context::Directory(main) => drop(self.named.insert(String::new(), main)),
            Context::Archive(archive) => upload.archive(archive)?,
            Context::Repository => {}
        }
        let sources = if self.named.is_empty() { Vec::new() } else { upload.sources()? };
        for (name, directory) in &self.named {
            let used = Used::find(directory, sources.iter().filter(|source| source.directory == *name));
            upload.directory(directory, &used, &PrivateFiles::find(directory, &self.secret_files, &self.env_files))?;
        }
        Ok(())
    }
}
