//! `restic.env`, read as a shell's `source` reads it. What a shell would expand or run is refused. Errors never quote a value.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use rcon_proto::v1;
use rcon_types::Failure;

use crate::invalid;

const ASSIGNMENT: &str = r#"^\s*(?:export\s+)?(\w+=(?:'[^']*'|"(?:[^"\\$`]|\\.)*"|\\.|[^\s'"\\$`;&|<>(){~])*)(?:\s+#.*|\s*)$"#;

/// `RESTIC_CACHE_DIR` has no effect: each node has a cache of its own.
const NAMES: &str = "RESTIC_REPOSITORY RESTIC_PASSWORD RESTIC_PASSWORD_FILE RESTIC_CACERT RESTIC_REST_USERNAME RESTIC_REST_PASSWORD \
    AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_DEFAULT_REGION RESTIC_CACHE_DIR";

/// `read` gets a variable and the path in it, and returns the text of that file. The `url` of the result has no credentials.
pub fn parse(text: &str, read: &dyn Fn(&str, &str) -> Result<String, Failure>) -> Result<v1::RepositoryLogin, Failure> {
    let (assignment, mut variables) = (regex_lite::Regex::new(ASSIGNMENT).expect("it is valid"), BTreeMap::new());
    for (line, number) in text.lines().zip(1..).filter(|(line, _)| !line.trim().is_empty() && !line.trim().starts_with('#')) {
        let word = assignment.captures(line).and_then(|found| shlex::split(&found[1])?.pop()).unwrap_or_default();
        let hint = "write NAME='VALUE' without spaces around =; only single quotes keep a shell from interpreting spaces and $ ` ~ ; & | < > ( ) {";
        let (name, value) = word.split_once('=').ok_or_else(|| invalid(format!("line {number} is no plain assignment")).hint(hint))?;
        if !NAMES.split(' ').any(|known| known == name) {
            return Err(invalid(format!("line {number}: {name} is not supported")).hint(format!("the file may set {NAMES}")));
        }
        variables.insert(name.to_owned(), value.to_owned());
    }
    let get = |name: &str| variables.get(name).cloned().unwrap_or_default();
    let password = match get("RESTIC_PASSWORD_FILE").as_str() {
        "" => get("RESTIC_PASSWORD"),
        path => read("RESTIC_PASSWORD_FILE", path)?.trim().to_owned(),
    };
    let mut location = v1::RepositoryLocation { url: get("RESTIC_REPOSITORY"), region: get("AWS_DEFAULT_REGION"), ..Default::default() };
    if location.url.is_empty() || password.is_empty() {
        return Err(invalid("RESTIC_REPOSITORY or RESTIC_PASSWORD is missing or empty").hint("set both"));
    }
    let roots = get("RESTIC_CACERT").split_terminator(',').map(|path| read("RESTIC_CACERT", path)).collect::<Result<Vec<_>, _>>()?;
    location.ca_pem = roots.join("\n").into();
    (location.user, location.secret) = (get("AWS_ACCESS_KEY_ID"), get("AWS_SECRET_ACCESS_KEY"));
    if let Some((scheme, rest)) = get("RESTIC_REPOSITORY").split_once("://").filter(|(scheme, _)| scheme.starts_with("rest:")) {
        (location.user, location.secret) = (get("RESTIC_REST_USERNAME"), get("RESTIC_REST_PASSWORD"));
        if let Some((login, _)) = rest.split('/').next().and_then(|authority| authority.rsplit_once('@')) {
            let (user, secret) = login.split_once(':').unwrap_or((login, ""));
            [location.user, location.secret] = [user, secret].map(|text| percent_decode_str(text).decode_utf8_lossy().into_owned());
            location.url = format!("{scheme}://{}", &rest[login.len() + 1..]);
        }
    }
    Ok(v1::RepositoryLogin { location: Some(location), password })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn login(text: &str) -> Result<v1::RepositoryLogin, Failure> {
        parse(&rcon_types::text::decode(text.as_bytes()).unwrap(), &|_, path| Ok(format!(" text of {path}\n")))
    }

    #[test]
    fn the_password_is_the_one_that_a_shell_gives_restic() {
        for (line, password) in [
            ("RESTIC_PASSWORD=a#b=c # comment", "a#b=c"),
            ("RESTIC_PASSWORD=#a", "#a"),
            (r"  export RESTIC_PASSWORD='a $b\n'  ", r"a $b\n"),
            (r#"RESTIC_PASSWORD="a \$\"\n""#, r#"a $"\n"#),
            (r"RESTIC_PASSWORD='it'\''s'\ ü", "it's ü"),
            ("RESTIC_PASSWORD=a\r\nRESTIC_PASSWORD=b", "b"),
            ("RESTIC_PASSWORD_FILE=/p\r\nRESTIC_PASSWORD=b", "text of /p"),
        ] {
            let text = format!("\u{feff}# backups\r\n\r\nRESTIC_REPOSITORY=/backups\r\n{line}\r\n");
            assert_eq!(login(&text).unwrap().password, password, "{line}");
        }
    }

    #[test]
    fn what_a_shell_would_interpret_is_refused_without_showing_it() {
        for value in ["hunter$2", "\"hunter$2\"", "hunter 2", "hunter;2", "`hunter`", "'hunter", "~hunter", " hunter", "hunter\\"] {
            let text = login(&format!("RESTIC_REPOSITORY=/backups\nRESTIC_PASSWORD={value}\n")).unwrap_err().to_string();
            assert!(text.starts_with("line 2 ") && !text.contains("hunter"), "{value}: {text}");
        }
    }

    #[test]
    fn unknown_and_missing_variables_are_named() {
        assert_eq!(login("B2_ACCOUNT_KEY=x").unwrap_err().message, "line 1: B2_ACCOUNT_KEY is not supported");
        assert!(login("RESTIC_REPOSITORY=/backups\nRESTIC_PASSWORD=").unwrap_err().message.contains("RESTIC_PASSWORD"));
    }

    #[test]
    fn the_credentials_are_those_of_the_protocol_and_leave_the_url() {
        let others = "RESTIC_PASSWORD=p\nAWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=key\nRESTIC_REST_USERNAME=u\nRESTIC_REST_PASSWORD=s";
        for (url, expected) in [
            ("s3:host/bucket", ["s3:host/bucket", "id", "key"]),
            ("rest:https://host/a@b", ["rest:https://host/a@b", "u", "s"]),
            ("rest:https://ann:p%2F@:s@host:8000/a", ["rest:https://host:8000/a", "ann", "p/@:s"]),
        ] {
            let location = login(&format!("RESTIC_REPOSITORY={url}\n{others}")).unwrap().location.unwrap();
            assert_eq!([location.url, location.user, location.secret], expected);
        }
    }

    #[test]
    fn all_files_of_certificates_are_read() {
        let location = login("RESTIC_REPOSITORY=/b\nRESTIC_PASSWORD=p\nRESTIC_CACERT=/x,/y").unwrap().location.unwrap();
        assert_eq!(location.ca_pem, " text of /x\n\n text of /y\n");
    }
}
