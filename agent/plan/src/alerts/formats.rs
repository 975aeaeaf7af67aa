//! Renders a message for each kind of target. A message quotes containers and health checks, so all of its text is
//! untrusted: it must not become a mention, markup or a header, and must not exceed the target's size limit.

use jiff::Timestamp;
use serde_json::json;
use swarmer_core::model::{Severity, UnixMillis};

use super::message::truncate;
use super::{Kind, Message};

/// Slack accepts 40,000 characters and Mattermost 16,383, but Discord's Slack-compatible endpoint only 2,000.
const CHAT_LIMIT: usize = 2000;
/// ntfy turns a message of more than 4,096 bytes into an attachment. This limit applies to the whole request.
const NTFY_LIMIT: usize = 4000;
/// The limit for webhooks and mail.
const DEFAULT_LIMIT: usize = 32 * 1024;
const TITLE_LIMIT: usize = 250;
const ZERO_WIDTH_SPACE: char = '\u{200b}';

/// The JSON body for a generic webhook. It has no field `text`, so a chat server whose URL was added without
/// `slack+` refuses the request instead of rendering unescaped text.
pub fn webhook(message: &Message) -> String {
    fit(message, DEFAULT_LIMIT, |message| {
        let body = json!({
            "version": 1,
            "id": message.id,
            "incident": message.incident,
            "cluster": message.cluster,
            "status": message.kind,
            "severity": message.severity,
            "time": rfc_3339(message.time),
            "began": rfc_3339(message.began),
            "title": title(message),
            "description": message.body(),
            "code": message.code,
            "subject": message.subject,
            "problem": message.problem,
            "evidence": message.evidence,
            "cost": message.cost,
            "next": message.next,
            "consequences": message.consequences,
        });
        body.to_string()
    })
}

/// The JSON body for a Slack-compatible incoming webhook. The text is a code block, because Mattermost and Discord
/// ignore `"mrkdwn": false`.
pub fn slack(message: &Message) -> String {
    let text = fit(message, CHAT_LIMIT, |message| {
        let text = format!("{}\n{}", title(message), text(message));
        format!("```\n{}\n```", escape_for_chat(&text))
    });
    let body =
        json!({ "text": text, "parse": "none", "unfurl_links": false, "unfurl_media": false });
    body.to_string()
}

/// The JSON body for ntfy's root URL. Unlike ntfy's other request format, it puts no text into headers.
pub fn ntfy(message: &Message, topic: &str) -> String {
    let (priority, tag) = match (message.kind, message.severity) {
        (Kind::Test, _) => (3, "bell"),
        (Kind::Resolved, _) => (3, "white_check_mark"),
        (_, Severity::Warns) => (3, "warning"),
        (_, Severity::Fails) => (4, "rotating_light"),
    };
    fit(message, NTFY_LIMIT, |message| {
        let body = json!({
            "topic": topic,
            "title": title(message),
            "message": text(message),
            "priority": priority,
            "tags": [tag],
        });
        body.to_string()
    })
}

/// The subject and the plain-text body of a mail.
pub fn mail(message: &Message) -> (String, String) {
    // A mail client would decode `=?` as the start of an encoded word (RFC 2047).
    let subject = title(&shorten(message, TITLE_LIMIT)).replace("=?", "= ?");
    let body = fit(message, DEFAULT_LIMIT, |message| {
        format!("{}\n\n{}\n", title(message), text(message))
    });
    (subject, body)
}

fn title(message: &Message) -> String {
    one_line(&message.title(), TITLE_LIMIT)
}

/// The body, followed by the time and the ID. A message may be delivered late or twice.
fn text(message: &Message) -> String {
    let body = message.body();
    let time = rfc_3339(message.time);
    let text = format!("{}\nTime: {time}, ID: {}", body.trim_end(), message.id);
    text.trim_start().to_owned()
}

fn rfc_3339(unix_millis: UnixMillis) -> String {
    let seconds = i64::try_from(unix_millis.as_secs()).unwrap_or_default();
    let time = Timestamp::from_second(seconds).unwrap_or(Timestamp::UNIX_EPOCH);
    time.to_string()
}

/// Shortens the fields of a message until its rendering has at most `limit` bytes. Cutting the rendered text would
/// lose the next step and the ID, which come last.
fn fit(message: &Message, limit: usize, render: impl Fn(&Message) -> String) -> String {
    let mut field_limit = limit;
    loop {
        let rendered = render(&shorten(message, field_limit));
        if rendered.len() <= limit || field_limit == 0 {
            return rendered;
        }
        field_limit = field_limit * 3 / 4;
    }
}

/// Removes control characters from each field, and limits it to `limit` bytes. The next step may be twice as long.
fn shorten(message: &Message, limit: usize) -> Message {
    let mut consequences = Vec::new();
    let mut length = 0;
    for consequence in &message.consequences {
        length += consequence.len();
        if length > limit {
            consequences.push("More are listed by `swarmer status`.".to_owned());
            break;
        }
        consequences.push(one_line(consequence, limit));
    }
    Message {
        subject: one_line(&message.subject, limit),
        problem: one_line(&message.problem, limit),
        evidence: indented_lines(&message.evidence, limit),
        cost: one_line(&message.cost, limit),
        next: indented_lines(&message.next, 2 * limit),
        consequences,
        ..message.clone()
    }
}

/// Returns at most `limit` bytes of `text` without line breaks, control characters and changes of writing direction.
pub fn one_line(text: &str, limit: usize) -> String {
    truncate(printable(text).trim(), limit)
}

/// Indents all lines but the first, so that quoted output cannot pass for a part of the message.
fn indented_lines(text: &str, limit: usize) -> String {
    let lines: Vec<String> = text.trim().lines().map(printable).collect();
    truncate(&lines.join("\n    "), limit)
}

fn printable(text: &str) -> String {
    let is_unprintable = |character: char| {
        character.is_control()
            || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    text.replace(is_unprintable, " ")
}

/// Escapes Slack's three control characters, keeps the text inside its code block, and breaks up mentions.
/// `root@host` and `image@sha256:…` stay as they are, so that commands can be copied.
fn escape_for_chat(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for (at, character) in text.char_indices() {
        match character {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '`' => escaped.push('\''),
            '@' if is_mention(&text[..at], &text[at + 1..]) => {
                escaped.extend(['@', ZERO_WIDTH_SPACE]);
            }
            other => escaped.push(other),
        }
    }
    escaped
}

fn is_mention(before: &str, after: &str) -> bool {
    let groups = ["everyone", "here", "channel", "all"];
    !before.ends_with(|character: char| character.is_ascii_alphanumeric())
        || groups.iter().any(|group| after.starts_with(group))
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn quoting(text: &str) -> Message {
        Message {
            kind: Kind::Firing,
            severity: Severity::Fails,
            subject: "shop_web".to_owned(),
            problem: text.to_owned(),
            evidence: text.to_owned(),
            cost: text.to_owned(),
            next: "Run `swarmer logs shop_web`.".to_owned(),
            consequences: vec![text.to_owned(); 21],
            ..Message::test("shop:prod", "s1", UnixMillis(1_800_000_000_999))
        }
    }

    fn field(body: &str, name: &str) -> String {
        let body: Value = serde_json::from_str(body).unwrap();
        body[name].as_str().unwrap().to_owned()
    }

    #[test]
    fn chat_text_has_no_mentions_and_no_markup() {
        for (quoted, expected) in [
            ("<!channel> <@U1>", "&lt;!channel&gt; &lt;@\u{200b}U1&gt;"),
            ("<https://a.test|b>&lt;", "&lt;https://a.test|b&gt;&amp;lt;"),
            ("@anna x@everyone", "@\u{200b}anna x@\u{200b}everyone"),
            ("``` [a](b) ```", "''' [a](b) '''"),
            ("ssh root@w1", "ssh root@w1"),
            ("a\u{1b}b\u{202e}c", "a b c"),
        ] {
            let text = field(&slack(&quoting(quoted)), "text");
            assert!(text.contains(expected), "{text}");
            let inside = text.strip_prefix("```\n").unwrap();
            let inside = inside.strip_suffix("\n```").unwrap();
            assert!(!inside.contains(['`', '<', '>']), "{text}");
        }
    }

    #[test]
    fn long_messages_fit_and_keep_their_next_step_and_id() {
        for character in ["a", "&", "\"", "@", "😀", "a\n"] {
            for length in [1, 90, 1000, 20_000] {
                let message = quoting(&character.repeat(length));
                for (rendered, limit) in [
                    (field(&slack(&message), "text"), 2000),
                    (ntfy(&message, &"t".repeat(64)), 4096),
                    (webhook(&message), DEFAULT_LIMIT),
                    (mail(&message).1, DEFAULT_LIMIT),
                ] {
                    assert!(rendered.len() <= limit, "{length} times {character:?}");
                    assert!(rendered.contains("swarmer logs shop_web"), "{rendered}");
                    assert!(rendered.contains(&message.id), "{rendered}");
                }
            }
        }
    }

    #[test]
    fn quoted_text_starts_no_header_and_no_line_of_its_own() {
        let (subject, body) = mail(&quoting("a\r\nBcc: b@example.com\r=?utf-8?q?=0A?="));
        assert!(!subject.contains(['\r', '\n']), "{subject:?}");
        assert!(!subject.contains("=?"), "{subject:?}");
        assert!(!body.contains('\r') && !body.contains("\nBcc"), "{body:?}");
    }

    #[test]
    fn a_webhook_gets_the_text_unescaped() {
        let body = webhook(&quoting("<b> & @here"));
        assert_eq!(field(&body, "evidence"), "<b> & @here");
        assert_eq!(field(&body, "status"), "firing");
        assert_eq!(field(&body, "time"), "2027-01-15T08:00:00Z");
    }
}
