//! A context that is a directory of this machine, without what its `.dockerignore` excludes.

use std::{
    fs::{self, File, Metadata},
    io,
    os::unix::fs::FileTypeExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use rcon_proto::v1;
use rcon_rules::dockerignore::{IgnoreRules, Verdict};
use rcon_types::text::{FILE_LIMIT_BYTES, read_text};

use super::{
    private::PrivateFiles,
    used::{Use, Used},
};
use crate::{
    os::Os,
    report::{Report, local},
};

/// A directory and its ignore rules.
#[derive(Clone)]
pub struct Directory {
    /// Absolute, without links.
    pub root: PathBuf,
    /// The one that applies, or would if it existed.
    pub ignore_file: PathBuf,
    /// Selects the copy on the node.
    key: String,
    rules: Arc<IgnoreRules>,
    rules_text: String,
    os: Os,
}

/// A file, link or directory that a build may use.
pub struct Entry {
    /// Relative to the context.
    pub name: PathBuf,
    pub metadata: Metadata,
    pub uses: Vec<Use>,
    verdict: Verdict,
}

impl Directory {
    /// Reads `ignore_file`, or the directory's `.dockerignore` if there is none.
    pub fn open(path: &Path, ignore_file: Option<PathBuf>) -> Result<Self, Report> {
        Self::open_on(Os::CURRENT, path, ignore_file)
    }

    fn open_on(os: Os, path: &Path, ignore_file: Option<PathBuf>) -> Result<Self, Report> {
        let root = fs::read_dir(path).and_then(|_| path.canonicalize()).map_err(|error| {
            local(format!("could not read the build context `{}`", path.display()), &error)
                .with_hint("name a directory of the machine where rconctl runs".to_owned())
        })?;
        let mut key = format!("{}:{}", nix::unistd::gethostname().unwrap_or_default().display(), root.display());
        // Dockerfiles with their own ignore files would otherwise remove each other's files from the copy.
        if let Some(file) = ignore_file.as_ref().and_then(|file| file.canonicalize().ok()) {
            key = format!("{key} ({})", file.strip_prefix(&root).unwrap_or(&file).display());
        }
        let usual = path.join(".dockerignore");
        for path in ignore_file.into_iter().chain([usual.clone()]) {
            let what = format!("could not read `{}`", path.display());
            match File::open(&path).and_then(|file| read_text(file, FILE_LIMIT_BYTES)) {
                Ok(text) => {
                    let text = os.comparable(text.into()).into_owned();
                    let rules = Arc::new(IgnoreRules::parse(&text).map_err(|failure| failure.during(what))?);
                    return Ok(Self { root, ignore_file: path, key, rules, rules_text: text, os });
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(local(what, &error)),
            }
        }
        Ok(Self { root, ignore_file: usual, key, rules: Arc::default(), rules_text: String::new(), os })
    }

    /// What a request says of it. `name` is empty for the main context.
    pub fn describe(&self, name: &str) -> v1::BuildDirectory {
        v1::BuildDirectory { name: name.to_owned(), key: self.key.clone(), ignore_rules: self.rules_text.clone() }
    }

    /// Whether the ignore rules exclude an entry.
    pub fn ignores(&self, name: &Path) -> bool {
        let judge = |parent: Verdict, path: &Path| self.rules.judge(&self.os.comparable(path.to_string_lossy()), &parent);
        Vec::from_iter(name.ancestors()).into_iter().rev().skip(1).fold(Verdict::default(), judge).is_excluded
    }

    /// Visits what is sent, depth first in the order of the names, and follows no link. What is unused or excluded need not be readable.
    /// A refusal of `private` is an error that holds its `Failure`.
    pub fn walk(
        &self,
        used: &Used<'_>,
        private: &PrivateFiles,
        mut visit: impl FnMut(&Path, &Metadata) -> io::Result<()>,
    ) -> io::Result<()> {
        let top = Path::new("");
        let found = self.entries(top, &Verdict::default(), used, &used.uses(top, true, &[]));
        let mut waiting = found.map_err(|error| self.error_at(top, &error))?;
        // The excluded or unselected directories above the current entry. They are visited only if something in them is.
        let mut deferred: Vec<Entry> = Vec::new();
        while let Some(entry) = waiting.pop() {
            if entry.metadata.is_dir() {
                match self.entries(&entry.name, &entry.verdict, used, &entry.uses) {
                    Ok(found) => waiting.extend(found),
                    // Such as a database's volume, in a project with an exception like `!**/*.example`.
                    Err(error) if entry.verdict.is_excluded && error.kind() == io::ErrorKind::PermissionDenied => {}
                    Err(error) => return Err(self.error_at(&entry.name, &error)),
                }
            }
            deferred.retain(|directory| entry.name.starts_with(&directory.name));
            if entry.verdict.is_excluded || !(used.selecting(&entry.uses).next().is_some() || used.traversed.contains(&entry.name)) {
                deferred.push(entry);
                continue;
            }
            if !private.admit(self, used, &entry).map_err(io::Error::other)? {
                continue;
            }
            for Entry { name, metadata, .. } in deferred.drain(..).chain([entry]) {
                visit(&name, &metadata).map_err(|error| self.error_at(&name, &error))?;
            }
        }
        Ok(())
    }

    /// Adds the path of an entry to an error.
    pub fn error_at(&self, name: &Path, error: &io::Error) -> io::Error {
        io::Error::new(error.kind(), format!("`{}`: {error}", self.root.join(name).display()))
    }

    /// The entries of a directory that are used and included, or may contain something that is, the last name first.
    fn entries(&self, directory: &Path, parent: &Verdict, used: &Used<'_>, inherited: &[Use]) -> io::Result<Vec<Entry>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(self.root.join(directory))? {
            let entry = entry?;
            let (name, kind) = (directory.join(entry.file_name()), entry.file_type()?);
            let uses = used.uses(&name, kind.is_dir(), inherited);
            if uses.is_empty() && !((kind.is_dir() || kind.is_symlink()) && used.traversed.contains(&name)) {
                continue;
            }
            let text = self.os.comparable(name.to_string_lossy());
            let verdict = self.rules.judge(&text, parent);
            let is_needed = !verdict.is_excluded || (kind.is_dir() && self.rules.may_include_below(&text));
            if is_needed && !kind.is_socket() && !self.os.is_attribute_file(&entry.path()) {
                match entry.metadata() {
                    Ok(metadata) => found.push(Entry { name, metadata, uses, verdict }),
                    // Such as an editor's temporary file.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    Err(error) => return Err(error),
                }
            }
        }
        found.sort_unstable_by(|a, b| b.name.as_os_str().cmp(a.name.as_os_str()));
        Ok(found)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// That of `COPY path`.
    pub fn source(path: &str) -> v1::BuildSource {
        v1::BuildSource { path: path.to_owned(), wildcards: true, ..Default::default() }
    }

    /// The names that are sent.
    pub fn listing(directory: &Directory, sources: &[v1::BuildSource], secrets: &[&str]) -> io::Result<String> {
        let secrets = secrets.iter().map(|name| directory.root.join(name)).collect();
        let (private, mut names) = (PrivateFiles::find(directory, &secrets, &BTreeSet::new()), Vec::new());
        directory.walk(&Used::find(directory, sources.iter()), &private, |name, _| {
            names.push(name.display().to_string());
            Ok(())
        })?;
        Ok(names.join(" "))
    }

    /// The directory that a shell script fills.
    fn made_by(script: &str) -> (tempfile::TempDir, Directory) {
        let root = tempfile::tempdir().unwrap();
        assert!(std::process::Command::new("sh").args(["-ec", script]).current_dir(&root).status().unwrap().success());
        let directory = Directory::open(root.path(), None).unwrap();
        (root, directory)
    }

    fn sent(os: Os, files: &[(&str, &str)]) -> Vec<String> {
        let root = tempfile::tempdir().unwrap();
        for (name, text) in files {
            fs::write(root.path().join(name), text).unwrap();
        }
        let names = listing(&Directory::open_on(os, root.path(), None).unwrap(), &[source(".")], &[]).unwrap();
        names.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn only_what_a_source_selects_is_sent_with_the_links_that_lead_to_it() {
        let (_root, directory) = made_by(
            "mkdir -p a/b c d; touch a/1.go a/2 a/b/3.go c/4 d/5 top.go; echo hidden >.dockerignore
            ln -s ../c a/link; ln -s /a/link/4 z; ln -s ../../../d up; ln -s d hidden; ln -s loop loop",
        );
        let parents = |path| v1::BuildSource { parents: true, ..source(path) };
        for (sources, expected) in [
            (vec![], ""),
            (vec![source("a")], "a a/1.go a/2 a/b a/b/3.go a/link"),
            (vec![source("/c/../a/./2"), source("../top.go")], "a a/2 top.go"),
            (vec![source("z")], "a a/link c c/4 z"),
            (vec![source("up/*")], "d d/5 up"),
            (vec![source("a/l*")], "a a/link c c/4"),
            (vec![source("[ac]/*.go")], "a a/1.go c"),
            (vec![source("hidden"), source("loop"), source("["), source("top.go/below")], "loop"),
            (vec![v1::BuildSource { wildcards: false, ..source("*") }], ""),
            (vec![v1::BuildSource { excludes: vec!["**/*.go".into(), "l*".into()], ..source("a") }], "a a/2 a/b"),
            (vec![parents("**/*.go")], "a a/1.go a/b a/b/3.go top.go"),
            (vec![parents("*.go"), parents("a/./b/*")], "a a/b a/b/3.go top.go"),
        ] {
            assert_eq!(listing(&directory, &sources, &[]).unwrap(), expected, "{sources:?}");
        }
    }

    #[test]
    fn the_file_of_a_secret_is_left_out_under_all_its_names_and_cannot_be_named() {
        let (_root, directory) = made_by("mkdir d; touch .env d/key page; ln d/key hard; ln -s d/key link");
        let sent = |path| listing(&directory, &[source(path)], &["d/../link", ".env"]);
        assert_eq!([".", "*", "d"].map(|path| sent(path).unwrap()), ["d link page", "d link page", "d"]);
        for path in ["d/key", "hard", "link"] {
            assert!(sent(path).unwrap_err().to_string().contains("the file of a secret is left out"), "{path}");
        }
    }

    #[test]
    fn a_file_of_variables_must_be_tracked_or_named_in_the_stage_that_gets_it() {
        let (_root, directory) = made_by(
            "mkdir -p new tracked venv/.env linked; touch new/.env tracked/.env linked/prod; ln -s linked/prod .env
            mkdir api web; touch api/prod; ln -s prod api/.env; ln -s ../new/.env web/.env; git init -q; git add -f tracked
            mkdir local others; touch local/.env.local others/.env.local.example others/.envoy",
        );
        let mount = |path| v1::BuildSource { is_mount: true, ..source(path) };
        for (sources, is_refused) in [
            (vec![source("tracked"), source("venv"), source("others")], false),
            (vec![source("local")], true),
            (vec![source("new")], true),
            (vec![source("new/.env*")], true),
            (vec![mount("new")], true),
            (vec![source("linked")], true),
            (vec![source("api")], true),
            (vec![source("api"), source("api/.env")], false),
            (vec![source("web")], false),
            (vec![source("linked"), source(".env")], false),
            (vec![source("new"), source("./new/.env")], false),
            (vec![v1::BuildSource { parents: true, ..source("new/.env") }], false),
            (vec![v1::BuildSource { excludes: vec![".env".into()], ..source("new") }], false),
            (vec![source("new"), v1::BuildSource { stage: 1, ..source("new/.env") }], true),
            (vec![source("new"), mount("new/.env")], true),
            (vec![mount("new"), mount("new/.env")], false),
        ] {
            let refusal = listing(&directory, &sources, &[]).err().map(|error| error.to_string().contains("Git does not track"));
            assert_eq!(refusal, is_refused.then_some(true), "{sources:?}");
        }
    }

    #[test]
    fn a_mac_ignores_names_in_either_unicode_form_and_sends_them_as_stored() {
        let files = [(".dockerignore", ".*\ncl\u{e9}\nu\u{308}*"), ("cle\u{301}", ""), ("\u{fc}1", ""), ("a\u{308}", "")];
        assert_eq!(sent(Os::Mac, &files), ["a\u{308}"]);
        assert_eq!(sent(Os::Linux, &files).len(), 3);
    }

    #[test]
    fn a_mac_leaves_out_attribute_files_but_not_others_of_such_a_name() {
        let attributes = "\x00\x05\x16\x07\x00\x02";
        let files = [("a", ""), ("._a", attributes), ("b", ""), ("._b", "some text"), ("._fixture", attributes)];
        assert_eq!(sent(Os::Mac, &files), ["._b", "._fixture", "a", "b"]);
        assert_eq!(sent(Os::Linux, &files).len(), 5);
    }
}
