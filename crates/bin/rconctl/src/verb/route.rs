//! `rconctl route`

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use rcon_compat::route::{row, select};
use rcon_proto::v1;
use rcon_rpc::batches::collect;
use serde_json::Value;

use crate::{
    connect::Agent,
    output::{Column, ListFormat, list, warnings},
    report::{Outcome, Report},
};

/// The most routes that one warning names.
const NAMED: usize = 3;

/// The verbs of `rconctl route`.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Route {
    /// List the routes of all services, with their serving tasks, certificates and problems
    #[command(alias = "list")]
    Ls(ListArgs),
}

/// Examples: rconctl route ls --filter service=web; rconctl route ls --format '{{.Host}} {{.ExpiresAt}}'
#[derive(Debug, Args)]
pub struct ListArgs {
    /// Filter KEY=VALUE (repeatable): host, service
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    #[command(flatten)]
    format: ListFormat,
}

impl Route {
    /// Runs the verb.
    pub async fn run(self, agent: &Agent) -> Outcome {
        let Self::Ls(args) = self;
        let views = select(views(agent).await?, &args.filter)?;
        let mut columns = vec![
            Column("HOST", "Host"),
            Column("PATH", "Path"),
            Column("SERVICE", "Service"),
            Column("PORT", "Port"),
            Column("TASKS", "Tasks"),
            Column("CERTIFICATE", "Certificate"),
            Column("ERROR", "Error"),
        ];
        if views.iter().flat_map(|view| &view.route).any(v1::Route::has_options) {
            columns.insert(columns.len() - 1, Column("OPTIONS", "Options"));
        }
        let code = list(&args.format, &columns, &rows(&views, &args.format))?;
        if !args.format.quiet && args.format.format.as_deref().is_none_or(|format| format == "table") {
            warnings(&remedies(&views));
        }
        Ok(code)
    }
}

/// All routes.
pub async fn views(agent: &Agent) -> Result<Vec<v1::RouteView>, Report> {
    Ok(Box::pin(collect(agent.services().list_routes(v1::ListRoutesRequest {}))).await?.routes)
}

/// A redirect has no port. Tables leave that cell empty; for scripts the field stays a number.
fn rows(views: &[v1::RouteView], format: &ListFormat) -> Vec<Value> {
    let is_table = format.format.as_deref().map(str::trim).is_none_or(|format| format.is_empty() || format.starts_with("table"));
    let mut rows: Vec<Value> = views.iter().map(|view| row(view, format.no_trunc)).collect();
    for row in rows.iter_mut().filter(|row| is_table && row["Port"] == 0) {
        row["Port"] = "".into();
    }
    rows
}

/// Each remedy once, after the routes that need it.
fn remedies(views: &[v1::RouteView]) -> Vec<String> {
    let mut routes: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for view in views.iter().filter(|view| !view.hint.is_empty()) {
        routes.entry(&view.hint).or_default().extend(view.route.as_ref().map(v1::Route::location));
    }
    let line = |(hint, routes): (&str, Vec<String>)| format!("{}: {hint}", rcon_types::list::abridged(&routes, NAMED));
    routes.into_iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::rows_text;

    #[test]
    fn a_table_shows_no_port_for_a_redirect() {
        let routes = [v1::Route { redirect: "a.test".to_owned(), ..Default::default() }, v1::Route { port: 80, ..Default::default() }];
        let views = routes.map(|route| v1::RouteView { route: Some(route), ..Default::default() });
        for (format, expected) in [(None, "PORT\n\n80\n"), (Some("table {{.Port}}"), "PORT\n\n80\n"), (Some("{{.Port}}"), "0\n80\n")] {
            let format = ListFormat { format: format.map(str::to_owned), ..ListFormat::default() };
            assert_eq!(rows_text(&format, &[Column("PORT", "Port")], &rows(&views, &format)).unwrap(), expected);
        }
    }
}
