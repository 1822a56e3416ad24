//! The document of `GET /containers/ID/stats`, from the contents of accounting files of cgroup v1 or v2.

use std::collections::BTreeMap;

use rcon_rules::text::time_text;
use serde_json::{Map, Value, json};
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

/// `/proc/stat` and `cpuacct.stat` count in `USER_HZ`, which is 100 on Linux.
const NANOS_PER_TICK: u64 = 10_000_000;

/// File contents by name; a stopped container has none.
type Files = BTreeMap<&'static str, String>;

/// One sample, taken at `now_ns`, without `id` and `name`. `previous` is the document of the sample before.
#[must_use]
pub fn stats(files: &Files, now_ns: u64, previous: Option<&Value>) -> Value {
    let now = OffsetDateTime::from_unix_timestamp_nanos(now_ns.into()).ok().and_then(|time| time.format(&Rfc3339).ok());
    let mut document = json!({
        "read": now.filter(|_| !files.is_empty()).unwrap_or_else(|| time_text(0)),
        "preread": previous.map_or_else(|| time_text(0).into(), |previous| previous["read"].clone()),
        "pids_stats": numbers(files, &[("current", "pids.current"), ("limit", "pids.max")]),
        "blkio_stats": block_io(files),
        "num_procs": 0,
        "storage_stats": {},
        "cpu_stats": cpu(files),
        "precpu_stats": previous.map_or_else(|| cpu(&Files::new()), |previous| previous["cpu_stats"].clone()),
        "memory_stats": memory(files),
    });
    let networks = networks(text(files, "net/dev"));
    if !networks.is_empty() {
        document["networks"] = networks.into();
    }
    document
}

fn text<'a>(files: &'a Files, name: &str) -> &'a str {
    files.get(name).map_or("", String::as_str)
}

/// The lines `KEY NUMBER` of a file.
fn table<'a>(files: &'a Files, name: &str) -> BTreeMap<&'a str, u64> {
    let pair = |line: &'a str| {
        let mut words = line.split_whitespace();
        Some((words.next()?, words.next()?.parse().ok()?))
    };
    text(files, name).lines().filter_map(pair).collect()
}

/// Fields from files that hold one number; one that says `max` is left out.
fn numbers(files: &Files, fields: &[(&str, &str)]) -> Map<String, Value> {
    fields.iter().filter_map(|(field, name)| Some(((*field).to_owned(), text(files, name).trim().parse::<u64>().ok()?.into()))).collect()
}

fn all_numbers(text: &str) -> Vec<u64> {
    text.split_whitespace().filter_map(|word| word.parse().ok()).collect()
}

fn cpu(files: &Files) -> Value {
    let (stat, ticks) = (table(files, "cpu.stat"), table(files, "cpuacct.stat"));
    let count = |key: &str| stat.get(key).copied().unwrap_or(0);
    let nanos = |v2_key: &str, v1: u64| stat.get(v2_key).map_or(v1, |micros| micros.saturating_mul(1000));
    let tick_nanos = |key: &str| ticks.get(key).map_or(0, |ticks| ticks.saturating_mul(NANOS_PER_TICK));
    let mut cpu = json!({
        "cpu_usage": {
            "total_usage": nanos("usage_usec", text(files, "cpuacct.usage").trim().parse().unwrap_or(0)),
            "usage_in_kernelmode": nanos("system_usec", tick_nanos("system")),
            "usage_in_usermode": nanos("user_usec", tick_nanos("user")),
        },
        "throttling_data": {
            "periods": count("nr_periods"),
            "throttled_periods": count("nr_throttled"),
            "throttled_time": nanos("throttled_usec", count("throttled_time")),
        },
    });
    if let Some(per_cpu) = files.get("cpuacct.usage_percpu") {
        cpu["cpu_usage"]["percpu_usage"] = all_numbers(per_cpu).into();
    }
    // The first line is the sum over all processors; Docker adds its columns from `user` to `softirq`.
    let mut lines = text(files, "stat").lines().take_while(|line| line.starts_with("cpu"));
    if let Some(total) = lines.next() {
        cpu["system_cpu_usage"] = all_numbers(total).into_iter().take(7).fold(0, u64::saturating_add).saturating_mul(NANOS_PER_TICK).into();
        cpu["online_cpus"] = lines.count().into();
    }
    cpu
}

fn memory(files: &Files) -> Map<String, Value> {
    let v1 = [("usage", "memory.usage_in_bytes"), ("max_usage", "memory.max_usage_in_bytes"), ("failcnt", "memory.failcnt")];
    let limits = [("limit", "memory.limit_in_bytes"), ("limit", "memory.max")];
    let mut memory = numbers(files, &[&v1[..], &limits, &[("usage", "memory.current")]].concat());
    if memory.is_empty() {
        return memory;
    }
    let host = table(files, "meminfo").get("MemTotal:").map_or(u64::MAX, |kib| kib.saturating_mul(1024));
    let limit = memory.get("limit").and_then(Value::as_u64).unwrap_or(u64::MAX).min(host);
    memory.insert("limit".into(), limit.into());
    memory.insert("stats".into(), json!(table(files, "memory.stat")));
    memory.extend(table(files, "memory.events").get("oom").map(|count| ("failcnt".to_owned(), (*count).into())));
    memory
}

fn block_io(files: &Files) -> Value {
    let entry = |device: &str, op: &str, value: &str| {
        let (major, minor) = device.split_once(':')?;
        let [major, minor, value] = [major, minor, value].map(|number| number.parse::<u64>().ok());
        Some(json!({"major": major?, "minor": minor?, "op": op, "value": value?}))
    };
    // v1 has lines `8:0 Read 4096`, v2 lines `8:0 rbytes=4096 wbytes=0 rios=1 wios=0`.
    let list = |v1_file: &str, v2_keys: [(&str, &str); 2]| {
        let mut entries = Vec::new();
        for line in text(files, v1_file).lines().chain(text(files, "io.stat").lines()) {
            let mut words = line.split_whitespace();
            let (device, words): (_, Vec<&str>) = (words.next().unwrap_or_default(), words.collect());
            if let [op, value] = words[..] {
                entries.extend(entry(device, op, value));
            }
            entries.extend(v2_keys.iter().filter_map(|(key, op)| entry(device, op, words.iter().find_map(|word| word.strip_prefix(key))?)));
        }
        entries
    };
    let mut block_io = json!({
        "io_service_bytes_recursive": list("blkio.throttle.io_service_bytes_recursive", [("rbytes=", "read"), ("wbytes=", "write")]),
        "io_serviced_recursive": list("blkio.throttle.io_serviced_recursive", [("rios=", "read"), ("wios=", "write")]),
    });
    // Only the CFQ scheduler had these.
    for name in ["io_queue", "io_service_time", "io_wait_time", "io_merged", "io_time", "sectors"] {
        block_io[format!("{name}_recursive")] = json!([]);
    }
    block_io
}

/// `/proc/net/dev`: after the name, eight columns for what was received and eight for what was sent.
fn networks(text: &str) -> Map<String, Value> {
    let interface = |line: &str| {
        let (name, counters) = line.split_once(':').filter(|(name, _)| name.trim() != "lo")?;
        let [rx_bytes, rx_packets, rx_errors, rx_dropped, _, _, _, _, tx_bytes, tx_packets, tx_errors, tx_dropped, ..] =
            all_numbers(counters)[..]
        else {
            return None;
        };
        let counters = json!({
            "rx_bytes": rx_bytes, "rx_packets": rx_packets, "rx_errors": rx_errors, "rx_dropped": rx_dropped,
            "tx_bytes": tx_bytes, "tx_packets": tx_packets, "tx_errors": tx_errors, "tx_dropped": tx_dropped,
        });
        Some((name.trim().to_owned(), counters))
    };
    text.lines().filter_map(interface).collect()
}
