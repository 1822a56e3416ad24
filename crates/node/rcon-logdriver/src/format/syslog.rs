//! Syslog messages: RFC 3164 and RFC 5424, framed by a newline, or over TLS as in RFC 5425.

use rcon_rules::log_driver::SyslogFormat;
use time::{OffsetDateTime, macros::format_description};

use super::{Line, Sender};

pub(super) fn message(sender: &Sender, line: &Line<'_>, facility: u8, format: SyslogFormat, is_tls: bool) -> Vec<u8> {
    let Sender { origin, tag, pid, zone } = sender;
    let (host, text, priority) = (&origin.hostname, line.text, facility * 8 + line.severity());
    let time = OffsetDateTime::from_unix_timestamp_nanos(line.time_ns.into()).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let time = time.to_offset(zone(time));
    let message = match format {
        SyslogFormat::Unix => format!("<{priority}>{} {tag}[{pid}]: {text}\n", bsd_time(time)),
        SyslogFormat::Rfc3164 => format!("<{priority}>{} {host} {tag}[{pid}]: {text}\n", bsd_time(time)),
        SyslogFormat::Rfc5424 | SyslogFormat::Rfc5424Micro => {
            let time = rfc3339_time(time, format == SyslogFormat::Rfc5424Micro);
            let message = format!("<{priority}>1 {time} {host} {tag} {pid} {tag} - {text}\n");
            if is_tls { format!("{} {message}", message.len()) } else { message }
        }
    };
    message.into_bytes()
}

fn bsd_time(time: OffsetDateTime) -> String {
    time.format(format_description!("[month repr:short] [day padding:space] [hour]:[minute]:[second]")).unwrap_or_default()
}

fn rfc3339_time(time: OffsetDateTime, has_microseconds: bool) -> String {
    let seconds = time.format(format_description!("[year]-[month]-[day]T[hour]:[minute]:[second]")).unwrap_or_default();
    let fraction = if has_microseconds { format!(".{:06}", time.microsecond()) } else { String::new() };
    if time.offset().is_utc() {
        return format!("{seconds}{fraction}Z");
    }
    let offset = time.format(format_description!("[offset_hour sign:mandatory]:[offset_minute]")).unwrap_or_default();
    format!("{seconds}{fraction}{offset}")
}
