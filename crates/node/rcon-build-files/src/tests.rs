//! Copies between real directories. The expected results are those of BuildKit in Docker Engine 28.5, which lacks only `--parents`.

use std::{fs, process::Command};

use rcon_build::graph::{self, Chmod, CopySource, InputId, Mkdir, Selection};
use rcon_image::{Digest, Unpacker};
use rustix::fs::{XattrFlags, getxattr, setxattr};

use crate::{Error, FileSet, KnownDigests, Root, Tree};

const SOURCE: &str = "mkdir -p to from/d/e; cd from; echo a >a; echo b >b.txt; echo f >d/f.txt; echo g >d/e/g.md; chmod 750 d
    ln -s /d ld; ln -s a la; ln -s nothing broken";

/// The directories `from` and `to`.
struct Site(tempfile::TempDir);

fn is_root() -> bool {
    let is_root = rustix::process::geteuid().is_root();
    if !is_root {
        eprintln!("SKIPPED: only root can set the owners of files");
    }
    is_root
}

impl Site {
    fn new(script: &str) -> Self {
        let site = Self(tempfile::tempdir().unwrap());
        site.sh(&format!("{SOURCE}; cd ..; {script}"));
        site
    }

    fn sh(&self, script: &str) -> String {
        let script = format!("umask 022; {script}");
        let output = Command::new("sh").args(["-ec", &script]).env("LC_ALL", "C").current_dir(self.0.path()).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8_lossy(&output.stdout).lines().collect::<Vec<_>>().join(" ")
    }

    fn tree(&self) -> Tree {
        Tree::open(&self.0.path().join("from")).unwrap()
    }

    fn root(&self) -> Root {
        Root::open(&self.0.path().join("to")).unwrap()
    }

    /// Takes the arguments of `ADD`.
    fn plan(&self, arguments: &str) -> Result<(graph::Copy, Vec<FileSet>), Error> {
        let (words, destination) = arguments.rsplit_once(' ').unwrap();
        let mut copy = graph::Copy { destination: destination.to_owned(), ..Default::default() };
        let (mut selection, mut sets) = (Selection { wildcards: true, ..Default::default() }, Vec::new());
        for word in words.split(' ') {
            match word.split_once('=').unwrap_or((word, "")) {
                ("--chown", value) => copy.chown = Some(value.to_owned()),
                ("--chmod", value) => copy.chmod = Some(Chmod::parse(value).unwrap()),
                ("--exclude", value) => selection.excludes.push(value.to_owned()),
                ("--parents", _) => selection.parents = true,
                ("<<EOF", _) => copy.sources.push(CopySource::Inline { name: "EOF".to_owned(), content: "text".to_owned() }),
                _ => {
                    copy.sources.push(CopySource::Files { input: InputId(sets.len()), unpack: true });
                    sets.push(self.tree().select(&Selection { path: word.to_owned(), ..selection.clone() }, &|| false)?);
                }
            }
        }
        Ok((copy, sets))
    }

    fn add(&self, arguments: &str) -> Result<Vec<String>, Error> {
        let (copy, sets) = self.plan(arguments)?;
        self.root().copy(&copy, &sets, &Unpacker::Thread, &|| false)
    }

    fn digest(&self, arguments: &str) -> Digest {
        self.plan(arguments).unwrap().1[0].digest(&|| false).unwrap()
    }

    /// The paths in `to`, each followed by these directives of `find -printf`.
    fn list(&self, format: &str) -> String {
        self.sh(&format!("find to -mindepth 1 -printf '%P{format}\\n' | sort"))
    }
}

#[test]
fn sources_are_selected_and_placed() {
    for (arguments, expected) in [
        ("a /o", "o"),
        ("../a a/ /o/", "o o/a"),
        ("d a /o", "o o/a o/e o/e/g.md o/f.txt"),
        ("d/* /", "f.txt g.md"),
        ("l? /", "e e/g.md f.txt la"),
        ("ld/*.txt /", "f.txt"),
        ("none* l?/f.txt /o/", ""),
        ("--exclude=*.txt --exclude=*.md d /", "e e/g.md"),
        ("--exclude=**/*.md --exclude=d/f.txt d /", "e f.txt"),
        ("--exclude=*.txt *.txt /", "b.txt"),
        ("--exclude=* --exclude=!e/g.md d /", "e e/g.md"),
        ("--exclude=* d /o", "o"),
        ("--parents ./d/e la /", "d d/e d/e/g.md la"),
        ("--parents **/*.txt /", "b.txt d d/f.txt"),
        ("--parents d/./e/*.md /o", "o o/e o/e/g.md"),
        ("--parents --exclude=d/e d /", "d d/f.txt"),
    ] {
        let site = Site::new("");
        assert!(site.add(arguments).unwrap().is_empty());
        assert_eq!(site.list(""), expected, "{arguments}");
    }
    let site = Site::new("");
    assert!(site.add("--exclude=/e d /").unwrap()[0].contains("matches nothing"));
    assert_eq!(site.list(""), "e e/g.md f.txt");
}

#[test]
fn failures_name_the_path_as_the_dockerfile_sees_it() {
    let site = Site::new("mkdir to/a; touch to/file; ln -s a to/e; ln -s cycle from/cycle; mkdir -p from/deep/$(seq -s/ 257)");
    for (arguments, expected) in [
        ("none /", r#""/none": not found"#),
        ("none/* /", r#""/none": not found"#),
        ("br* /", r#""/broken": not found"#),
        ("--parents d/none /", r#""/d/none": not found"#),
        ("cycle /", r#"could not read "/cycle""#),
        ("[ /", r#""[" is not a valid pattern"#),
        ("--exclude=[ d /", r#""[" is not a valid pattern"#),
        ("a /", r#"cannot replace the directory "/a" with a file"#),
        ("a /file/", r#"cannot copy to non-directory "/file""#),
        ("d /", r#"cannot copy to non-directory "/e""#),
        ("deep /", "the source has more than 256 levels of directories"),
    ] {
        assert_eq!(site.add(arguments).unwrap_err().to_string(), expected);
    }
    site.add("deep/1 /").unwrap();
    site.sh("test -d to/$(seq -s/ 2 257)");
}

#[test]
fn owners_and_modes_are_kept_or_overridden() {
    if !is_root() {
        return;
    }
    let archives = "tar -C from/d --owner=5 --group=6 -czf from/all .; tar -C from/d -cf from/one e/g.md";
    for (script, arguments, expected) in [
        ("chown 1:2 from/a; chmod 4711 from/a", "a /", "a=4711,1:2"),
        ("", "--chown=3 --chmod=6771 d/e /o/p", "o/p/g.md=6771,3:3 o/p=751,3:3 o=751,3:3"),
        ("", "--chmod=u+x,go-r d /o", "o/e/g.md=700,0:0 o/e=711,0:0 o/f.txt=700,0:0 o=755,0:0"),
        ("mkdir -m 700 to/o", "--chown=3 <<EOF /o", "o/EOF=644,3:3 o=700,0:0"),
        ("chgrp 9 to; chmod g+s to", "a /o/", "o/a=644,0:0 o=2755,0:9"),
        ("mkdir -m 700 to/e", "--chown=4 --chmod=711 --exclude=* --exclude=!e/g.md d /", "e/g.md=711,4:4 e=755,0:0"),
        ("mkfifo -m 666 from/pipe", "pipe /", "pipe=666,0:0"),
        (archives, "--chmod=600 all /o", "o/e/g.md=644,5:6 o/e=755,5:6 o/f.txt=644,5:6 o=755,0:0"),
        (archives, "--chown=2:3 one /o", "o/e/g.md=644,2:3 o/e=755,0:0 o=755,2:3"),
    ] {
        let site = Site::new(script);
        site.add(arguments).unwrap();
        assert_eq!(site.list("=%m,%U:%G"), expected, "{arguments}");
    }
    let site = Site::new("mkdir to/etc; echo app:x:7:8::/: >to/users; ln -s /users to/etc/passwd");
    site.root().mkdir(&Mkdir { path: "/etc/a/b".to_owned(), chown: Some("app".to_owned()) }).unwrap();
    assert_eq!(site.sh("stat -c %a,%u:%g to/etc to/etc/a to/etc/a/b"), "755,0:0 755,7:8 755,7:8");
}

#[test]
fn links_resolve_within_the_source_and_the_destination() {
    let site =
        Site::new("mkdir outside; echo kept >outside/a; for d in from to; do ln -s ../outside $d/up; ln -s $PWD/outside $d/abs; done");
    site.sh("ln -s ../outside/a to/a");
    for source in ["up/a", "abs/a", "abs/*", "../outside/a"] {
        assert!(matches!(site.add(&format!("{source} /")), Err(Error::NotFound { .. })), "{source}");
    }
    for arguments in ["a /up/", "a /abs/a", "a /"] {
        site.add(arguments).unwrap();
    }
    assert_eq!(site.sh("cat outside/* to/outside/a to/$PWD/outside/a to/a"), "kept a a a");
}

#[test]
fn hard_links_holes_times_and_attributes_are_copied() {
    let site = Site::new("cd from/d; ln e/g.md h; truncate -s 8M s; echo x >>s; truncate -s 16M s; touch -d @1000 f.txt e");
    site.sh("echo old >to/other; ln to/other to/f.txt");
    let before = site.digest("d /");
    setxattr(site.0.path().join("from/d/f.txt"), "user.note", b"x", XattrFlags::empty()).unwrap();
    assert_ne!(site.digest("d /"), before);
    site.root().seed(&site.plan("d /").unwrap().1[0], &|| false).unwrap();
    site.sh("cmp from/d/s to/s; test $(stat -c %b to/s) -lt 8192; test to/h -ef to/e/g.md");
    assert_eq!(site.sh("stat -c %Y to/f.txt to/e; stat -c %a to; cat to/other"), "1000 1000 750 old");
    assert_eq!(getxattr(site.0.path().join("to/f.txt"), "user.note", &mut [0_u8; 8]), Ok(1));
}

#[test]
fn an_archive_is_recognised_by_its_content_and_replaces_what_is_there() {
    let site = Site::new(
        "mkdir -p to/f.txt/old; touch to/e; cd from; tar -C d -cz . >padded; truncate -s 1M padded; tar -cf empty.tar -T /dev/null
        gzip <a >text.tar.gz; tar -c a | head -c 513 >truncated",
    );
    site.add("padded empty.tar text.tar.gz /").unwrap();
    assert_eq!(site.list(""), "e e/g.md empty.tar f.txt text.tar.gz");
    assert!(matches!(site.add("truncated /"), Err(Error::Extract { .. })));
}

#[test]
fn a_digest_changes_exactly_when_the_copy_does() {
    let instructions = [". /", "la /", "*.txt /", "--exclude=**/*.md ld /", "--parents **/*.md /"];
    let site = Site::new("");
    let observe = |arguments: &str| {
        site.add(arguments).unwrap();
        let script = "find to -mindepth 1 -printf '%P %y %m %n %l\\n' | sort; grep -r '' to | sort; rm -r to; mkdir to";
        (site.digest(arguments), site.sh(script))
    };
    let mut before = instructions.map(observe);
    for change in [
        "touch -d @1 a d/e",
        "echo A >a",
        "echo G >d/e/g.md",
        "chmod +x b.txt",
        "chmod 700 d/e",
        "mv b.txt c.txt",
        "ln -sf c.txt la",
        "mkdir d/empty",
        "cp d/f.txt d/twin",
        "ln -f d/f.txt d/twin",
        "rm d/e/g.md",
    ] {
        site.sh(&format!("cd from; {change}"));
        let after = instructions.map(observe);
        for ((old, new), instruction) in before.iter().zip(&after).zip(instructions) {
            assert_eq!(old.0 == new.0, old.1 == new.1, "`{instruction}` after `{change}`");
        }
        before = after;
    }
}

#[test]
fn a_known_digest_stands_for_the_content() {
    let site = Site::new("");
    let known = KnownDigests::from([(b"d/f.txt".to_vec(), Digest::of(b"f\n"))]);
    let set = site.tree().with_digests(known).select(&Selection::literal("ld"), &|| false).unwrap();
    let expected = site.digest("ld /");
    fs::remove_file(site.0.path().join("from/d/f.txt")).unwrap();
    assert_eq!(set.digest(&|| false).unwrap(), expected);
}

#[test]
fn every_phase_can_be_cancelled() {
    let site = Site::new("tar -C from -cf from/archive d");
    assert!(matches!(site.tree().select(&Selection::literal("d"), &|| true), Err(Error::Cancelled)));
    for arguments in ["d /", "archive /"] {
        let (copy, sets) = site.plan(arguments).unwrap();
        assert!(matches!(sets[0].digest(&|| true), Err(Error::Cancelled)));
        assert!(matches!(site.root().copy(&copy, &sets, &Unpacker::Thread, &|| true), Err(Error::Cancelled)));
    }
    assert_eq!(site.list(""), "");
}
