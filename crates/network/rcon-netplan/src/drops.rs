//! Who drops packets, by the counters in the text of `nft list ruleset`: ours, the operator's and anybody else's.

use std::collections::BTreeMap;

/// Rules are shortened to this many characters.
const RULE: usize = 120;

/// How many packets each rule has dropped, by its chain and its text; only rules that count and drop, and named counters.
#[must_use]
pub fn drops(ruleset: &str) -> BTreeMap<String, u64> {
    let mut found = BTreeMap::new();
    let mut open: Vec<&str> = Vec::new();
    for line in ruleset.lines().map(str::trim) {
        if let Some(head) = block_head(line) {
            open.push(head);
        } else if line == "}" {
            open.pop();
        } else if let Some((what, packets)) = counted(line, open.last().copied().unwrap_or_default()) {
            let table = open.first().and_then(|head| head.strip_prefix("table ")).unwrap_or_default();
            // The doctor's probes pass the allow lists, so these are never the cause of their loss.
            if table.ends_with(crate::policy::TABLE) {
                continue;
            }
            let place = open.get(1).map_or_else(String::new, |head| format!("{head} of table "));
            *found.entry(format!("{place}{table}: {what}")).or_default() += packets;
        }
    }
    found
}

/// What precedes the brace of a line that opens a block. After that of a table that a process owns, nft names the process.
pub(crate) fn block_head(line: &str) -> Option<&str> {
    let owned = line.split_once("{ #").filter(|_| line.starts_with("table "));
    owned.map(|(head, _)| head).or_else(|| line.strip_suffix('{')).map(str::trim)
}

/// The rule without its counts, and how many packets it has dropped.
fn counted(line: &str, head: &str) -> Option<(String, u64)> {
    if let (Some(_), Some(counts)) = (head.strip_prefix("counter "), line.strip_prefix("packets ")) {
        return Some(("counted".into(), counts.split(' ').next()?.parse().ok()?));
    }
    let words: Vec<&str> = line.split_whitespace().collect();
    let at = words.windows(2).position(|pair| pair == ["counter", "packets"])?;
    let packets = words.get(at + 2)?.parse().ok()?;
    words[at..].iter().any(|word| matches!(*word, "drop" | "reject")).then(|| {
        let rule = words[..at].iter().chain(words.get(at + 5..).unwrap_or_default());
        let rule = rule.copied().collect::<Vec<_>>().join(" ");
        (rule.chars().take(RULE).collect(), packets)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_that_drop_and_count_are_known_by_their_place() {
        let ruleset = "table inet rcon {
\tcounter strangers {
\t\tpackets 3 bytes 300
\t}
\tchain input {
\t\ttype filter hook input priority filter; policy drop;
\t\tudp dport 4789 counter name \"strangers\" drop
\t\ttcp dport 22 counter packets 9 bytes 900 accept
\t}
}
table ip filter {
\tchain INPUT {
\t\tip protocol udp counter packets 12 bytes 1200 drop
\t\tip saddr 10.0.0.0/8 counter packets 1 bytes 80 reject with icmp port-unreachable
\t}
}";
        let found: Vec<String> = drops(ruleset).into_iter().map(|(what, packets)| format!("{packets} {what}")).collect();
        assert_eq!(
            found,
            [
                "12 chain INPUT of table ip filter: ip protocol udp drop",
                "1 chain INPUT of table ip filter: ip saddr 10.0.0.0/8 reject with icmp port-unreachable",
                "3 counter strangers of table inet rcon: counted",
            ]
        );
    }
}
