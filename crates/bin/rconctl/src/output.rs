//! Tables, JSON and templates: how lists and objects are printed.
//!
//! Control characters in users' text are escaped in every table, and in all other output when it goes to a terminal. JSON always has
//! them as its own escapes, so programs that read it, or a template's output, get the exact values.

use std::{
    borrow::Cow,
    io::{self, IsTerminal, Write},
    sync::LazyLock,
};

use clap::Args;
use rcon_rules::{
    schema,
    template::{Style, Template},
};
use rcon_types::text::{escape_controls, escape_controls_json, escape_controls_multiline};
use serde_json::Value;
use unicode_width::UnicodeWidthStr;

use crate::{
    global_flags::{self, LogLevel},
    report::{Outcome, Report, local},
};

static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());

/// The flags every listing verb has.
#[derive(Debug, Args, Clone, Default)]
pub struct ListFormat {
    /// Output format: `table`, `json` (one object per line), or a Go template such as '{{.Name}}' or 'table {{.Name}}\t{{.ID}}'
    #[arg(long)]
    pub format: Option<String>,
    /// Only print ids
    #[arg(short, long)]
    pub quiet: bool,
    /// Do not truncate output
    #[arg(long)]
    pub no_trunc: bool,
}

/// The flags every inspecting verb has.
#[derive(Debug, Args, Clone, Default)]
pub struct InspectFormat {
    /// Output format: `json`, or a Go template such as '{{.State.Status}}'
    #[arg(short, long)]
    pub format: Option<String>,
}

impl InspectFormat {
    /// The format, unless it is absent or empty.
    pub fn given(&self) -> Option<&str> {
        self.format.as_deref().filter(|format| !format.is_empty())
    }

    /// Refuses a malformed template, for a command that takes a while until it prints.
    pub fn check(&self) -> Result<(), Report> {
        self.given().map(Template::parse).transpose()?;
        Ok(())
    }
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
    match format.format.as_deref().map(|format| format.trim_matches(' ')) {
        _ if format.quiet => {
            let key = if columns.iter().any(|column| column.1 == "ID") { "ID" } else { "Name" };
            for row in rows {
                text.push_str(&cell(row, key));
                text.push('\n');
            }
        }
        Some("json") => {
            for row in rows {
                text.push_str(&escape_controls_json(&row.to_string()));
                text.push('\n');
            }
        }
        None | Some("" | "table") => text = table(columns, rows),
        Some(template) => match template.strip_prefix("table") {
            Some(template) => text = table_of(&Template::parse(template.trim_start_matches(' '))?, columns, rows)?,
            None => text = each_through(&Template::parse(template)?, rows)?,
        },
    }
    Ok(text)
}

/// Prints a table whose headings are not ours.
pub fn plain_table(headings: Vec<String>, rows: Vec<Vec<String>>) -> Outcome {
    let escaped = |cells: Vec<String>| cells.iter().map(|cell| escape_controls(cell).into_owned()).collect::<Vec<_>>();
    print(&aligned(escaped(headings), rows.into_iter().map(escaped).collect()))
}

/// Prints inspected objects: an indented JSON array as Docker does, or each through a template.
pub fn inspect(format: &InspectFormat, mut objects: Vec<Value>) -> Outcome {
    objects.iter_mut().for_each(schema::complete);
    match format.given() {
        None | Some("json") => {
            let pretty = serde_json::to_string_pretty(&Value::Array(objects))
                .map_err(|e| local("could not write the output", &io::Error::other(e)))?;
            json_line(pretty)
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
    if !objects.is_empty() || format.given().is_none() {
        inspect(format, objects)?;
    }
    failures.iter().for_each(Report::print);
    Err(last)
}

/// Prints a line; a reader that has gone is no failure.
pub fn line(text: impl std::fmt::Display) -> Outcome {
    print(&for_output(&format!("{text}\n")))
}

/// Prints JSON and a line feed.
pub fn json_line(json: impl std::fmt::Display) -> Outcome {
    print(&escape_controls_json(&format!("{json}\n")))
}

fn for_output(text: &str) -> Cow<'_, str> {
    if *IS_TERMINAL { escape_controls_multiline(text) } else { Cow::Borrowed(text) }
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
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err::<_, Report>(local("could not write the output", &error)),
        _ => Ok(crate::report::ExitCode::SUCCESS),
    }
}

/// From the corner of the terminal, each line to its end, and nothing of a longer table is left.
pub fn over_the_last(text: &str) -> String {
    format!("\x1b[H{}\x1b[J", text.replace('\n', "\x1b[K\n"))
}

/// One line for each value.
pub fn each_through(template: &Template, values: &[Value]) -> Result<String, Report> {
    let style = if *IS_TERMINAL { Style::Terminal } else { Style::Exact };
    values.iter().map(|value| Ok(template.render_as(value, style)? + "\n")).collect()
}

/// `table {{.A}}\t{{.B}}`: the headings are what the template makes of the names of columns.
fn table_of(template: &Template, columns: &[Column], rows: &[Value]) -> Result<String, Report> {
    let heading = |key: &str| {
        columns.iter().find(|column| column.1.eq_ignore_ascii_case(key)).map_or_else(|| words(key), |column| column.0.to_owned())
    };
    let cells = |line: String| line.split('\t').map(str::to_owned).collect::<Vec<_>>();
    // A template may work on the values of a field and not on its heading. Docker prints the rows then too.
    let headings = template.render_as(&Value::Null, Style::Headings(&heading)).map(cells).unwrap_or_default();
    let rows = rows.iter().map(|row| template.render(&escaped_row(row)).map(cells));
    Ok(aligned(headings, rows.collect::<Result<_, _>>()?))
}

fn escaped_row(row: &Value) -> Value {
    let mut row = row.clone();
    for value in row.as_object_mut().into_iter().flat_map(|fields| fields.values_mut()) {
        if let Value::String(text) = value {
            *text = escape_controls(text).into_owned();
        }
    }
    row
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
        Some(Value::String(text)) => escape_controls(text).into_owned(),
        Some(Value::Null) | None => String::new(),
        Some(other) => escape_controls_json(&other.to_string()),
    }
}

fn table(columns: &[Column], rows: &[Value]) -> String {
    let cells = rows.iter().map(|row| columns.iter().map(|column| cell(row, column.1)).collect()).collect();
    aligned(columns.iter().map(|column| column.0.to_owned()).collect(), cells)
}

/// Each column as wide as its widest cell; the last has no spaces behind it.
fn aligned(headings: Vec<String>, mut rows: Vec<Vec<String>>) -> String {
    rows.insert(0, headings);
    let count = rows.iter().map(Vec::len).max().unwrap_or(0);
    let widths: Vec<usize> =
        (0..count).map(|i| rows.iter().filter_map(|row| row.get(i)).map(|cell| cell.width()).max().unwrap_or(0)).collect();
    let mut text = String::new();
    for row in &rows {
        let line: Vec<String> = row.iter().zip(&widths).map(|(cell, width)| cell.clone() + &" ".repeat(width - cell.width())).collect();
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
    fn wide_and_combining_characters_keep_columns_aligned() {
        let rows = [json!({"Name": "日本語", "ID": "1"}), json!({"Name": "e\u{301}", "ID": "2"})];
        assert_eq!(table(&[Column("NAME", "Name"), Column("ID", "ID")], &rows), "NAME     ID\n日本語   1\ne\u{301}        2\n");
    }

    #[test]
    fn headings_need_no_row_and_are_not_changed_by_functions() {
        let format = r#"table{{truncate .ID 4}}\t{{lower .State}}\t{{.Label "com.example.my-tier"}}"#;
        let format = ListFormat { format: Some(format.into()), ..ListFormat::default() };
        assert_eq!(rows_text(&format, &[Column("CONTAINER ID", "ID")], &[]).unwrap(), "CONTAINER ID   STATE   my tier\n");
    }

    #[test]
    fn a_cell_with_control_characters_stays_one_cell() {
        for format in [None, Some(""), Some("table {{.Name}}")] {
            let format = ListFormat { format: format.map(str::to_owned), ..ListFormat::default() };
            let text = rows_text(&format, &[Column("NAME", "Name")], &[json!({"Name": "a\t\x1b[2J\nb"})]).unwrap();
            assert_eq!(text, "NAME\na\\t\\x1b[2J\\nb\n");
        }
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
