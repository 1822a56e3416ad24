//! What a build reads on this machine while it runs.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
};

use rcon_build::transfer::LOCAL;
use rcon_proto::v1;

use super::{context::Context, directory::Directory, ssh::Keys, upload::Upload};
use crate::report::{Report, invalid};

/// The contexts and SSH keys of a build.
pub struct Inputs {
    main: Context,
    /// The additional contexts that are directories, by name.
    named: BTreeMap<String, Directory>,
    /// By id.
    pub ssh: BTreeMap<String, Keys>,
    /// The files of secrets and SSH keys.
    pub private_files: BTreeSet<PathBuf>,
}

impl Inputs {
    /// Only the main context.
    pub const fn new(main: Context) -> Self {
        Self { main, named: BTreeMap::new(), ssh: BTreeMap::new(), private_files: BTreeSet::new() }
    }

    /// The same inputs for another build. `None` if the context is an archive, which can be read only once.
    pub fn try_clone(&self) -> Option<Self> {
        let main = match &self.main {
            Context::Directory(directory) => Context::Directory(directory.clone()),
            Context::Empty => Context::Empty,
            Context::Archive(_) => return None,
        };
        Some(Self { main, named: self.named.clone(), ssh: self.ssh.clone(), private_files: self.private_files.clone() })
    }

    /// Adds a directory as an additional context. Its own `.dockerignore` applies.
    pub fn add_directory(&mut self, name: &str, path: &Path) -> Result<(), Report> {
        self.named.insert(name.to_owned(), Directory::open(path, None)?);
        Ok(())
    }

    /// Adds the socket of an SSH agent, key files, or without paths the user's agent.
    pub fn add_ssh(&mut self, id: &str, paths: Vec<PathBuf>) -> Result<(), Report> {
        self.private_files.extend(paths.iter().cloned());
        match self.ssh.insert(id.to_owned(), Keys::find(id, paths)?) {
            Some(_) => Err(invalid(format!("SSH id `{id}` is given twice")).with_hint(format!("list its keys together: {id}=KEY,KEY"))),
            None => Ok(()),
        }
    }

    /// A warning for each private file that is sent with a context.
    pub fn warnings(&self) -> Vec<String> {
        let main = if let Context::Directory(main) = &self.main { Some(main) } else { None };
        let sent = self.private_files.iter().filter(|file| self.named.values().chain(main).any(|directory| directory.includes(file)));
        let remedy = "so the node's build cache keeps a copy; add it to .dockerignore";
        sent.map(|file| format!("the secret `{}` is also in the build context, {remedy}", file.display())).collect()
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
    pub fn send(self, upload: &mut Upload, is_session: bool) -> io::Result<()> {
        match self.main {
            Context::Directory(main) if is_session => upload.directory(&main)?,
            main => upload.archive(main)?,
        }
        self.named.values().try_for_each(|directory| upload.directory(directory))
    }
}
