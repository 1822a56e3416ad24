//! Files of variables: `.env`, `env_file` and `label_file`. Errors never quote a value, which may be a password.

use rcon_types::text::check_value;

use crate::{
    Diagnostics, Position, Problem,
    interpolate::Interpolator,
    limits::{Budget, NODE_BYTES},
    node::{Map, Node, Value},
};

pub struct DotenvReader<'a> {
    /// The variables outside the file. They win over its earlier lines in `${…}`, and give a value to a name without `=`.
    pub lookup: &'a dyn Fn(&str) -> Option<String>,
    /// Whether the file's variables are given to containers. Otherwise they only count where they are used.
    pub is_for_service: bool,
    pub budget: &'a mut Budget,
    pub diagnostics: &'a mut Diagnostics,
}

impl DotenvReader<'_> {
    /// Adds the variables of a file in Compose's format, which has quotes, escapes, comments and interpolation.
    pub fn read(&mut self, text: &str, file: &Position, variables: &mut Map) -> Result<(), Problem> {
        let (mut rest, mut number) = (text, 1);
        while !rest.is_empty() {
            let position = file.at(number, "");
            let after = self.statement(rest, &position, variables)?;
            let after = after.split_once('\n').map_or("", |(_, after)| after);
            number += rest[..rest.len() - after.len()].matches('\n').count();
            rest = after;
        }
        Ok(())
    }

    /// Adds the variables of a file in the format of `run --env-file`, whose values are taken as they are.
    pub fn read_raw(&mut self, text: &str, file: &Position, variables: &mut Map) -> Result<(), Problem> {
        for (line, number) in text.lines().map(str::trim_start).zip(1..).filter(|(line, _)| !line.is_empty() && !line.starts_with('#')) {
            match line.split_once('=') {
                Some((name, value)) => self.insert(name, Some(value.to_owned()), &file.at(number, ""), variables)?,
                None => self.inherit(line, &file.at(number, ""), variables)?,
            }
        }
        Ok(())
    }

    /// Reads the statement at the start of `text`, and returns the text from within its last line on.
    fn statement<'t>(&mut self, text: &'t str, position: &Position, variables: &mut Map) -> Result<&'t str, Problem> {
        let line = text.split('\n').next().unwrap_or_default();
        if line.trim().is_empty() || line.trim_start().starts_with('#') {
            return Ok(text);
        }
        let end = line.find(['=', ':']);
        let name = line[..end.unwrap_or(line.len())].trim();
        let name = name.strip_prefix("export ").or_else(|| name.strip_prefix("export\t")).map_or(name, str::trim_start);
        let Some(end) = end else {
            self.inherit(name, position, variables)?;
            return Ok(text);
        };
        let start = text[end + 1..].trim_start_matches([' ', '\t']);
        let (template, rest) = match start.chars().next() {
            Some(quote @ ('"' | '\'')) => {
                quoted(&start[1..], quote).ok_or_else(|| position.problem("a quote is not closed", "close it"))?
            }
            _ => (line[end + 1..].trim_start().split(" #").next().unwrap_or_default().trim_end().to_owned(), text),
        };
        let trailing = rest.split('\n').next().unwrap_or_default().trim();
        if start.starts_with(['"', '\'']) && !trailing.is_empty() && !trailing.starts_with('#') {
            return Err(position.problem("there is text after the closing quote", "put the whole value in one pair of quotes"));
        }
        let lookup = |name: &str| (self.lookup)(name).or_else(|| variables.get(name)?.text().map(str::to_owned));
        let position = position.at(position.line, name);
        check_value(&template).map_err(|why| position.problem(why, "save the file as UTF-8"))?;
        let value = Interpolator { lookup: &lookup, position: &position, diagnostics: self.diagnostics }.expand(&template)?;
        self.insert(name, Some(value), &position, variables)?;
        Ok(rest)
    }

    /// A name without `=` takes the value that it has outside the file.
    fn inherit(&mut self, name: &str, position: &Position, variables: &mut Map) -> Result<(), Problem> {
        let value = (self.lookup)(name);
        if self.is_for_service && (value.is_some() || !variables.contains_key(name)) {
            self.diagnostics.variables.record(name, value.as_deref(), position);
        }
        self.insert(name, value, position, variables)
    }

    fn insert(&mut self, name: &str, value: Option<String>, position: &Position, variables: &mut Map) -> Result<(), Problem> {
        if name.is_empty() || !name.chars().all(|c| c.is_alphanumeric() || "_.-[]/".contains(c)) {
            return Err(position
                .at(position.line, "")
                .problem("the line does not start with a name", "write NAME=VALUE, or # before a comment"));
        }
        if let Some(value) = value {
            self.budget.spend(NODE_BYTES + name.len() + value.len(), position)?;
            variables.insert(name.to_owned(), Node::new(Value::Text(value), position.clone()));
        }
        Ok(())
    }
}

/// The text up to the closing quote, with `$$` for each dollar sign that is not to be interpolated, and the text after the quote.
fn quoted(text: &str, quote: char) -> Option<(String, &str)> {
    let (mut value, mut characters) = (String::new(), text.chars());
    loop {
        match (characters.next()?, quote) {
            (c, _) if c == quote => return Some((value, characters.as_str())),
            ('$', '\'') => value.push_str("$$"),
            ('\\', _) => match (characters.next()?, quote) {
                (c, _) if c == quote => value.push(c),
                ('$', '\'') => value.push_str("\\$$"),
                ('$', _) => value.push_str("$$"),
                ('n', '"') => value.push('\n'),
                ('r', '"') => value.push('\r'),
                ('t', '"') => value.push('\t'),
                ('\\', '"') => value.push('\\'),
                (c, _) => value.extend(['\\', c]),
            },
            (c, _) => value.push(c),
        }
    }
}
