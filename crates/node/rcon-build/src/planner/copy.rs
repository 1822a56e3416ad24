//! `COPY` and `ADD`.
//!
//! `--link` has no effect, as in Docker Engine with its own storage drivers: the files are copied onto the parent.

use rcon_types::Failure;

use super::{
    builder::{Effect, StageBuilder},
    paths,
    remote::{self, GitFlags},
};
use crate::{
    graph::{Chmod, Copy, CopySource, Operation, Origin, Selection},
    invalid,
    syntax::{Add, CopyFrom, Transfer},
};

impl StageBuilder<'_, '_> {
    pub fn copy(&mut self, CopyFrom { transfer, from, parents }: &CopyFrom) -> Result<Effect, Failure> {
        let origin = from.as_ref().map_or(Ok(Origin::Context), |from| self.stages.copy_origin(from, self.index))?;
        self.transfer(if *parents { "COPY --parents" } else { "COPY" }, transfer, |source| {
            if remote::is_git(source) || remote::is_http(source) {
                return Err(invalid("source can't be a URL for COPY").hint("use ADD for URLs and Git repositories"));
            }
            Ok(Source { origin: origin.clone(), selection: Selection { parents: *parents, ..pattern(source) }, unpack: false })
        })
    }

    pub fn add(&mut self, Add { transfer, checksum, keep_git_dir, unpack }: &Add) -> Result<Effect, Failure> {
        let checksum = self.state.scope.flag(checksum.as_deref())?;
        let checksum = checksum.as_deref();
        if checksum.is_some() && transfer.sources.len() != 1 {
            return Err(invalid("`--checksum` needs exactly one source").hint("write one ADD for each URL"));
        }
        self.transfer("ADD", transfer, |source| {
            if remote::is_git(source) {
                let repository = remote::git(source, GitFlags { checksum, keep_git_dir: *keep_git_dir })?;
                Ok(Source { origin: Origin::Git(repository), selection: Selection::literal("/"), unpack: false })
            } else if remote::is_http(source) {
                let file = remote::http(source, checksum)?;
                Ok(Source { selection: Selection::literal(&file.file_name), origin: Origin::Http(file), unpack: unpack.unwrap_or(false) })
            } else if checksum.is_some() {
                Err(invalid("`--checksum` needs a URL or a Git repository as the source"))
            } else {
                Ok(Source { origin: Origin::Context, selection: pattern(source), unpack: unpack.unwrap_or(true) })
            }
        })
    }

    /// What both instructions share. `resolve` interprets an expanded source.
    fn transfer(
        &mut self,
        keyword: &str,
        transfer: &Transfer,
        resolve: impl Fn(&str) -> Result<Source, Failure>,
    ) -> Result<Effect, Failure> {
        let Transfer { sources: words, inline, destination, chown, chmod, link: _, exclude } = transfer;
        let (chown, chmod) = (self.state.scope.flag(chown.as_deref())?, self.state.scope.flag(chmod.as_deref())?);
        let mut history = vec![keyword.to_owned()];
        history.extend(chown.iter().map(|owner| format!("--chown={owner}")).chain(chmod.iter().map(|mode| format!("--chmod={mode}"))));

        let mut sources = Vec::new();
        for word in words {
            let word = self.state.scope.word(word)?;
            let Source { origin, selection, unpack } = resolve(&word)?;
            sources.push(CopySource::Files { input: self.input(origin, Selection { excludes: exclude.clone(), ..selection })?, unpack });
            history.push(word);
        }
        for file in inline {
            let expanded = || self.state.scope.expand(|expander| expander.heredoc(&file.content), String::len);
            let content = if file.expand { expanded()? } else { file.content.clone() };
            sources.push(CopySource::Inline { name: paths::inline_name(&file.name)?, content });
            history.push(format!("<<{}", file.name));
        }

        let written = self.state.scope.word(destination)?;
        let mut destination = self.absolute(&written)?;
        if matches!(written.rsplit('/').next(), Some("" | ".")) && destination != "/" {
            destination.push('/');
        }
        let copy = Copy { sources, destination, chown, chmod: chmod.as_deref().map(Chmod::parse).transpose()? };
        Ok(Effect::step(format!("{} {written} # buildkit", history.join(" ")), Operation::Copy(copy)))
    }
}

/// The meaning of one source word.
struct Source {
    origin: Origin,
    selection: Selection,
    unpack: bool,
}

fn pattern(path: &str) -> Selection {
    Selection { wildcards: true, ..Selection::literal(path) }
}
