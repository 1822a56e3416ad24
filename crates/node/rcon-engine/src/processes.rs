//! A container's part of what ps(1) prints. Pure.

/// A table of processes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Processes {
    /// The headings.
    pub titles: Vec<String>,
    /// As many cells a process as there are headings.
    pub rows: Vec<Vec<String>>,
}

/// The rows of these processes. The last column may hold spaces.
pub(crate) fn select(text: &str, pids: &[i32]) -> Result<Processes, &'static str> {
    let mut lines = text.lines();
    let titles: Vec<String> = lines.next().unwrap_or_default().split_whitespace().map(str::to_owned).collect();
    let Some(at) = titles.iter().position(|title| title == "PID") else {
        return Err("its output has no column PID; add `-o pid` to the options");
    };
    let rows = lines.map(|line| cells(line, titles.len()));
    let rows = rows.filter(|row| row.get(at).and_then(|pid| pid.parse().ok()).is_some_and(|pid| pids.contains(&pid))).collect();
    Ok(Processes { titles, rows })
}

fn cells(line: &str, count: usize) -> Vec<String> {
    let mut cells = Vec::with_capacity(count);
    let mut rest = line.trim();
    while cells.len() + 1 < count {
        let (cell, after) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
        cells.push(cell.to_owned());
        rest = after.trim_start();
    }
    cells.push(rest.to_owned());
    cells
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_containers_processes_are_kept_and_commands_stay_whole() {
        let text = "UID   PID  PPID CMD\nroot    1     0 /sbin/init\nweb    77     1 httpd -f  -h /www\nweb   770     1 other\n";
        let found = select(text, &[77, 5]).unwrap();
        assert_eq!(found.titles, ["UID", "PID", "PPID", "CMD"]);
        assert_eq!(found.rows, [["web", "77", "1", "httpd -f  -h /www"]]);
        assert_eq!(select("  PID\n   77\n", &[77]).unwrap().rows, [["77"]]);
        assert!(select("CMD\nhttpd\n", &[77]).is_err());
        assert!(select("", &[77]).is_err());
    }
}
