use axum::http::StatusCode;
use serde_json::{Value, json};

use super::*;
use crate::docker::test_engine::serve_text;

const PASSWORD: &str = "correct-horse-battery-staple";

fn stamped(second: usize, text: &str) -> String {
    let (minute, second) = (second / 60, second % 60);
    format!("1970-01-01T00:{minute:02}:{second:02}.000000000Z {text}")
}

/// The payload must be shorter than 128 bytes, so that the frame is valid UTF-8.
fn frame(stream: char, payload: &str) -> String {
    let length = char::from(u8::try_from(payload.len()).unwrap());
    format!("{stream}\0\0\0\0\0\0{length}{payload}")
}

/// Reads the log of a service whose tasks, all on the node `w1`, have these messages.
async fn read(has_tty: bool, sent: &[Vec<String>], query: LogQuery<'_>) -> ServiceLog {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("docker.sock");
    let container = json!({ "TTY": has_tty, "Env": [format!("DB_PASSWORD={PASSWORD}")] });
    let task = |id: usize| {
        json!({
            "ID": id.to_string(), "ServiceID": "s", "NodeID": "n", "Status": { "State": "running" },
            "Spec": { "ContainerSpec": container },
        })
    };
    let tasks = Value::from_iter((0..sent.len()).map(task));
    let sent = sent.to_vec();
    serve_text(&socket, move |request| {
        let body = match Vec::from_iter(request.uri().path().split('/'))[1..] {
            ["nodes"] => json!([{ "ID": "n", "Description": { "Hostname": "w1" } }]).to_string(),
            ["tasks"] => tasks.to_string(),
            ["tasks", id, "logs"] => {
                let all = &sent[id.parse::<usize>().unwrap()];
                let (_, tail) = request.uri().query().unwrap().split_once("tail=").unwrap();
                all[all.len().saturating_sub(tail.parse().unwrap_or(usize::MAX))..].concat()
            }
            _ => String::new(),
        };
        (StatusCode::OK, body)
    });
    let engine = LocalEngine::new(&socket);
    let services = [("s", "shop_web")].into();
    let log = engine.log_of(&services, query, &ClusterNodes::new()).await;
    log.unwrap()
}

fn texts(log: &ServiceLog) -> Vec<&str> {
    log.lines.iter().map(|line| line.text.as_str()).collect()
}

#[tokio::test]
async fn t16_the_log_of_a_terminal_has_whole_lines_and_no_password() {
    let line = |second| stamped(second, &format!("{second} uses {PASSWORD} now\r\n"));
    let secrets = Secrets::default();
    let query = LogQuery {
        until: Some(900),
        masked: Some(&secrets),
        ..LogQuery::last(1000)
    };
    let log = read(true, &[(0..1000).map(line).collect()], query).await;
    let expected = Vec::from_iter((0..900).map(|second| format!("{second} uses (hidden) now")));
    assert_eq!(texts(&log), expected);
}

#[tokio::test]
async fn t16_a_long_line_is_masked_before_it_is_truncated() {
    let start = "ü".repeat(MAX_LINE / 2 - 4);
    let secrets = Secrets::of_values(["of-a-secret-file"].into_iter());
    let query = LogQuery {
        masked: Some(&secrets),
        ..LogQuery::last(2)
    };
    let sent =
        [PASSWORD, "of-a-secret-file"].map(|end| vec![stamped(1, &format!("{start}{end} x\n"))]);
    let log = read(true, &sent, query).await;
    assert_eq!(texts(&log), vec![format!("{start}(hidden)"); 2]);
}

#[tokio::test]
async fn t16_no_line_begins_in_the_middle_whatever_the_tail() {
    let part = "x".repeat(16 * 1024);
    for parts in [1, 20, 70] {
        let mut sent = vec![
            stamped(1, "first\n"),
            stamped(2, &part.replacen('x', "a", 1)),
        ];
        sent.extend(vec![stamped(2, &part); parts]);
        sent.extend([stamped(2, "end\n"), stamped(3, "last\n")]);
        for count in 1..=3 {
            let log = read(true, &[sent.clone()], LogQuery::last(count as u64)).await;
            let starts = Vec::from_iter(log.lines.iter().map(|line| &line.text[..2]));
            assert_eq!(starts, ["fi", "ax", "la"][3 - count..], "{parts} parts");
        }
    }
}

#[tokio::test]
async fn a_warning_of_docker_keeps_the_lines_before_it() {
    let warning = "Error grabbing logs: node n disconnected unexpectedly";
    let sent = vec![
        frame('\x01', &stamped(1, "a\n")),
        frame('\x03', &format!("{warning}\n")),
    ];
    let log = read(false, &[sent], LogQuery::last(10)).await;
    assert_eq!(texts(&log), ["a"]);
    assert_eq!(log.unread, [format!("w1: {warning}")]);
}

#[tokio::test]
async fn the_last_lines_of_all_tasks_stay_and_of_a_period_the_first() {
    let sent = [
        vec![stamped(1, "first\n"), stamped(4, "fourth\n")],
        vec![stamped(3, "third\n"), stamped(2, "second\n")],
    ];
    let last = read(true, &sent, LogQuery::last(2)).await;
    assert_eq!(texts(&last), ["third", "fourth"]);
    let period = LogQuery {
        until: Some(9),
        ..LogQuery::last(2)
    };
    assert_eq!(texts(&read(true, &sent, period).await), ["first", "second"]);
}
