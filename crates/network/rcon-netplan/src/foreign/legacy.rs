//! The output of `iptables-legacy-save`, whose tables `nft` does not list, translated into nft's notation.

use super::{
    rule,
    ruleset::{Chain, Table},
};

/// How the names of these tables end.
pub(super) const SUFFIX: &str = " (iptables-legacy)";

/// Parses lines such as `*filter`, `:FORWARD DROP [0:0]` and `-A FORWARD -i docker0 -j ACCEPT`. `family` is `ip` or `ip6`.
pub(super) fn parse(saved: &str, family: &str) -> Vec<Table> {
    let mut tables: Vec<Table> = Vec::new();
    for line in saved.lines() {
        if let Some(name) = line.strip_prefix('*') {
            tables.push(Table { name: format!("{family} {name}{SUFFIX}"), ..Table::default() });
        }
        let Some(table) = tables.last_mut() else { continue };
        if let Some((name, policy)) = line.strip_prefix(':').and_then(|line| line.split_once(' ')) {
            let hook = (!policy.starts_with('-')).then(|| name.to_lowercase());
            table.chains.insert(name.to_owned(), Chain { hook, policy_drop: policy.starts_with("DROP"), ..Chain::default() });
        } else if let Some((name, options)) = line.strip_prefix("-A ").and_then(|line| line.split_once(' '))
            && let Some(chain) = table.chains.get_mut(name)
        {
            chain.rules.extend(rule::parse(&translate(options, family)));
        }
    }
    tables
}

/// An option that is not translated is kept, and so becomes an unknown condition.
fn translate(options: &str, family: &str) -> String {
    let mut words = rule::tokens(options).into_iter().peekable();
    let mut parts: Vec<String> = Vec::new();
    let mut not = "";
    while let Some(option) = words.next() {
        if option == "!" {
            not = "!= ";
            continue;
        }
        let value = words.next_if(|word| !word.starts_with('-') && *word != "!").unwrap_or_default();
        let interface = value.strip_suffix('+').map_or_else(|| format!("\"{value}\""), |prefix| format!("\"{prefix}*\""));
        parts.push(match option {
            "-m" | "--comment" | "--limit" | "--limit-burst" | "--reject-with" => continue,
            "-i" => format!("iifname {not}{interface}"),
            "-o" => format!("oifname {not}{interface}"),
            "-s" => format!("{family} saddr {not}{value}"),
            "-d" => format!("{family} daddr {not}{value}"),
            "-p" => format!("meta l4proto {not}{value}"),
            "--sport" | "--sports" => format!("th sport {not}{}", value.replace(':', "-")),
            "--dport" | "--dports" => format!("th dport {not}{}", value.replace(':', "-")),
            "--state" | "--ctstate" => format!("ct state {not}{}", value.to_lowercase()),
            "--dst-type" => format!("fib daddr type {not}{}", value.to_lowercase()),
            "--rt-type" => format!("rt type {value}"),
            "-j" if matches!(value, "ACCEPT" | "DROP" | "REJECT" | "RETURN") => value.to_lowercase(),
            "-j" if value == "NFQUEUE" => "queue".to_owned(),
            // A target such as LOG is a chain that does not exist, which decides nothing.
            "-j" => format!("jump {value}"),
            "-g" => format!("goto {value}"),
            _ => option.to_owned(),
        });
        not = "";
    }
    parts.join(" ")
}
