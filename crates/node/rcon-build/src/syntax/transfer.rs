//! `COPY` and `ADD`.

use super::{Add, CopyFrom, SyntaxError, Transfer, arguments, flags::Flags, heredoc::Marker, statement::Statement};

pub(super) fn copy(statement: &Statement) -> Result<CopyFrom, SyntaxError> {
    let flags = Flags::parse(&statement.flags, &["chmod", "chown", "exclude", "from", "link", "parents"])?;
    Ok(CopyFrom { from: flags.text("from")?, parents: flags.boolean("parents")?.unwrap_or(false), transfer: transfer(statement, &flags)? })
}

pub(super) fn add(statement: &Statement) -> Result<Add, SyntaxError> {
    let flags = Flags::parse(&statement.flags, &["checksum", "chmod", "chown", "exclude", "keep-git-dir", "link", "unpack"])?;
    Ok(Add {
        checksum: flags.text("checksum")?,
        keep_git_dir: flags.boolean("keep-git-dir")?,
        unpack: flags.boolean("unpack")?,
        transfer: transfer(statement, &flags)?,
    })
}

fn transfer(statement: &Statement, flags: &Flags<'_>) -> Result<Transfer, SyntaxError> {
    let keyword = &statement.keyword;
    let usage = |problem: &str| {
        SyntaxError::new(format!("{keyword} {problem}"))
            .hint(format!("write `{keyword} SOURCE… DESTINATION` or `{keyword} <<EOF DESTINATION`"))
    };
    let mut words = arguments::list(&statement.arguments)?;
    let destination = words.pop().filter(|_| !words.is_empty()).ok_or_else(|| usage("requires at least two arguments"))?;
    if Marker::parse(&destination).is_some() {
        return Err(usage("cannot accept a heredoc as a destination"));
    }
    let (markers, sources): (Vec<_>, Vec<_>) = words.into_iter().partition(|word| Marker::parse(word).is_some());
    if markers.len() != statement.heredocs.len() {
        return Err(usage("takes a heredoc only as one word without spaces, and not in JSON form"));
    }
    Ok(Transfer {
        sources,
        inline: statement.heredocs.iter().map(|heredoc| heredoc.to_file()).collect(),
        destination,
        chown: flags.text("chown")?,
        chmod: flags.text("chmod")?,
        link: flags.boolean("link")?.unwrap_or(false),
        exclude: flags.all("exclude")?.into_iter().map(str::to_owned).collect(),
    })
}
