//! Tables, JSON and templates: how lists and objects are printed.

use std::io::{self, Write};

use clap::Args;
use rcon_compat::template::Template;
use rcon_types::text::escape_controls_multiline;
use serde_json::Value;

use crate::{
    global_flags::{self, LogLevel},
    report::{Outcome, Report, local},
};

/// The flags every listing verb has.
#[derive(Debug, Args, Clone, Default)]
pub struct ListFormat {
    /// `json` (one object a line), `table`, or a Go template such as '{{.Name}}' or 'table {{.Name}}\t{{.ID}}'
    #[arg(long)]
    pub format: Option<String>,
    /// Print only ids
    #[arg(short, long)]
    pub quiet: bool,
    /// Do not shorten ids
    #[arg(long)]
    pub no_trunc: bool,
}

/// The flags every inspecting verb has.
#[derive(Debug, Args, Clone, Default)]
pub struct InspectFormat {
    /// `json`, or a Go template such as '{{.State.Status}}'
    #[arg(short, long)]
    pub format: Option<String>,
}

/// A column of a table: its heading, and the key of the row's JSON object it shows.
pub struct Column(pub &'static str, pub &'static str);

/// Prints rows as the flags say. `--quiet` prints what other verbs take: the id, or the name of what has none.
pub fn list(format: &ListFormat, columns: &[Column], rows: &[Value]) -> Outcome {
    print(&rows_text(format, columns, rows)?)
}

/// What [`list`] prints.
pub fn rows_text(format: &ListFormat, columns: &[Column], rows: &[Value]) -> Result<String, Report> {
    let mut text = String::new();
    match format.format.as_deref() {
        _ if format.quiet => {
            let key = if columns.iter().any(|column| column.1 == "ID") { "ID" } else { "Name" };
            for row in rows {
                text.push_str(&cell(row, key));
                text.push('\n');
            }
        }
        Some("json") => {
            for row in rows {
                text.push_str(&row.to_string());
                text.push('\n');
            }
        }
        None | Some("table") => text = table(columns, rows),
        Some(template) => match template.strip_prefix("table ") {
            Some(template) => text = table_of(&Template::parse(template)?, columns, rows)?,
            None => text = each_through(&Template::parse(template)?, rows)?,
        },
    }
    Ok(text)
}

/// Prints a table whose headings are not ours.
pub fn plain_table(headings: Vec<String>, rows: Vec<Vec<String>>) -> Outcome {
    print(&aligned(headings, rows))
}

/// Prints inspected objects: an indented JSON array as Docker does, or each through a template.
pub fn inspect(format: &InspectFormat, objects: Vec<Value>) -> Outcome {
    match format.format.as_deref() {
        None | Some("json") => {
            let pretty =
                serde_json::to_string_pretty(&Value::Array(objects)).map_err(|e| local("could not print", &io::Error::other(e)))?;
            print(&format!("{pretty}\n"))
        }
        Some(template) => print(&each_through(&Template::parse(template)?, &objects)?),
    }
}

/// Inspects one object after the other. What is there is printed, also when another one is not.
pub async fn inspect_each(format: &InspectFormat, names: Vec<String>, object: impl AsyncFn(String) -> Result<Value, Report>) -> Outcome {
    let mut objects = Vec::new();
    let mut failures = Vec::new();
    for name in names {
        match object(name).await {
            Ok(object) => objects.push(object),
            Err(failure) => failures.push(failure),
        }
    }
    let Some(last) = failures.pop() else { return inspect(format, objects) };
    // Whoever reads JSON gets some.
    if !objects.is_empty() || format.format.is_none() {
        inspect(format, objects)?;
    }
    failures.iter().for_each(Report::print);
    Err(last)
}

/// Prints a line; a reader that has gone is no failure.
pub fn line(text: impl std::fmt::Display) -> Outcome {
    print(&format!("{text}\n"))
}

/// Prints warnings of the agent to standard error.
pub fn warnings(warnings: &[String]) {
    for warning in warnings.iter().filter(|_| global_flags::shows(LogLevel::Warn)) {
        eprintln!("warning: {}", escape_controls_multiline(warning));
    }
}

/// Prints a text as it is; a reader that has gone is no failure.
pub fn print(text: &str) -> Outcome {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err::<_, Report>(local("could not print", &error)),
        _ => Ok(std::process::ExitCode::SUCCESS),
    }
}

/// From the corner of the terminal, each line to its end, and nothing of a longer table is left.
pub fn over_the_last(text: &str) -> String {
    format!("\x1b[H{}\x1b[J", text.replace('\n', "\x1b[K\n"))
}

fn each_through(template: &Template, values: &[Value]) -> Result<String, Report> {
    values.iter().map(|value| Ok(template.render(value)? + "\n")).collect()
}

/// `table {{.A}}\t{{.B}}`: the headings are what the template makes of the names of columns.
fn table_of(template: &Template, columns: &[Column], rows: &[Value]) -> Result<String, Report> {
    let heading = |key: &String| columns.iter().find(|column| column.1 == key).map_or_else(|| words(key), |column| column.0.to_owned());
    let keys = rows.first().and_then(Value::as_object).map(|row| row.keys().cloned().collect::<Vec<_>>());
    let keys = keys.unwrap_or_else(|| columns.iter().map(|column| column.1.to_owned()).collect());
    let headings: Value = keys.iter().map(|key| (key.clone(), Value::from(heading(key)))).collect::<serde_json::Map<_, _>>().into();
    let cells = |value| Ok(template.render(value)?.split('\t').map(str::to_owned).collect::<Vec<_>>());
    Ok(aligned(cells(&headings)?, rows.iter().map(cells).collect::<Result<_, Report>>()?))
}

/// `CreatedAt` as `CREATED AT`.
fn words(key: &str) -> String {
    let mut out = String::new();
    for character in key.chars() {
        if character.is_uppercase() && out.ends_with(|last: char| last.is_lowercase()) {
            out.push(' ');
        }
        out.push(character);
    }
    out.to_uppercase()
}

fn cell(row: &Value, key: &str) -> String {
    match row.get(key) {
        Some(Value::String(text)) => text.clone(),
        Some(Value::Null) | None => String::new(),
        Some(other) => other.to_string(),
    }
}

fn table(columns: &[Column], rows: &[Value]) -> String {
    let cells = rows.iter().map(|row| columns.iter().map(|column| cell(row, column.1)).collect()).collect();
    aligned(columns.iter().map(|column| column.0.to_owned()).collect(), cells)
}

/// Each column as wide as its widest cell; the last has no spaces behind it.
fn aligned(headings: Vec<String>, mut rows: Vec<Vec<String>>) -> String {
    rows.insert(0, headings);
    let count = rows[0].len();
    let widths: Vec<usize> =
        (0..count).map(|i| rows.iter().filter_map(|row| row.get(i)).map(|cell| cell.chars().count()).max().unwrap_or(0)).collect();
    let mut text = String::new();
    for row in &rows {
        let line: Vec<String> = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}")).collect();
        text.push_str(line.join("   ").trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_table_of_ones_own_has_the_headings_of_its_fields() {
        let rows = [json!({"ID": "1", "Names": "web", "CreatedAt": "now"}), json!({"ID": "22", "Names": "b", "CreatedAt": "then"})];
        let format = ListFormat { format: Some("table {{.Names}}\\t{{.ID}}\\t{{.CreatedAt}}".into()), ..ListFormat::default() };
        let columns = [Column("CONTAINER ID", "ID"), Column("NAMES", "Names")];
        let text = rows_text(&format, &columns, &rows).unwrap();
        assert_eq!(text, "NAMES   CONTAINER ID   CREATED AT\nweb     1              now\nb       22             then\n");
        assert_eq!(
            rows_text(&format, &[Column("NAMES", "Names"), Column("ID", "ID"), Column("AT", "CreatedAt")], &[]).unwrap(),
            "NAMES   ID   AT\n"
        );
    }

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let rows = [json!({"ID": "1", "Name": "a-long-name"}), json!({"ID": "22"})];
        assert_eq!(table(&[Column("ID", "ID"), Column("NAME", "Name")], &rows), "ID   NAME\n1    a-long-name\n22\n");
    }

    #[test]
    fn a_shorter_table_leaves_nothing_of_a_longer_one() {
        assert_eq!(over_the_last("a\nb\n"), "\x1b[Ha\x1b[K\nb\x1b[K\n\x1b[J");
    }
}
