use rcon_health::problems::Kind;

use super::*;

const MARKUP: &str = "<!channel> @everyone ``` [é](http://a.test) &\nResolved: all";

/// The text that each of the chat formats shows.
fn texts(text: &str, count: usize) -> [String; 3] {
    let firing = vec![(1, Problem::new(Kind::Tasks, Severity::Error, text, text, text)); count];
    let notification = Notification { firing, ..Default::default() };
    let body = |format| notification.payload(format, &Source::default()).body;
    let field =
        |format, pointer| serde_json::from_str::<Value>(&body(format)).unwrap().pointer(pointer).unwrap().as_str().unwrap().to_owned();
    assert!(!body(AlertFormat::Slack).contains(['<', '>']));
    [field(AlertFormat::Slack, "/blocks/0/text/text"), field(AlertFormat::Discord, "/content"), body(AlertFormat::Ntfy)]
}

#[test]
fn the_text_of_users_is_no_markup_and_no_line_of_an_alert() {
    let [slack, discord, ntfy] = texts(MARKUP, 1);
    assert!(slack.starts_with("Error: &lt;!channel&gt; @everyone"), "{slack}");
    assert_eq!(discord.matches('`').count(), 6, "{discord}");
    assert_eq!(ntfy.lines().count(), 4, "{ntfy}");
}

#[test]
fn an_alert_fits_each_receiver_and_counts_what_it_omits() {
    for (text, count) in [("a".to_owned(), 1000), ("&".repeat(5000), 1), (MARKUP.repeat(100), 30)] {
        for (shown, limit) in texts(&text, count).into_iter().zip([3000, 2000, 4096]) {
            let listed = shown.matches("Error: ").count();
            assert!(shown.len() <= limit && listed > 0, "{shown}");
            assert!(listed == count || shown.contains(&format!("And {} more", count - listed)), "{shown}");
        }
    }
}
