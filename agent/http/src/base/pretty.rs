//! `?pretty`, which the gate applies to the JSON response of every endpoint.

use axum::body::to_bytes;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::Response;

use super::reply::{ERROR_CODE, JSON};

/// Leaves errors and other media types as they are.
pub(crate) async fn indent_response(response: Response) -> Response {
    let headers = response.headers();
    let is_json = headers.get(CONTENT_TYPE).is_some_and(|found| found == JSON);
    if !is_json || headers.contains_key(ERROR_CODE) {
        return response;
    }
    let (mut head, body) = response.into_parts();
    // A JSON body is already in memory, so it needs no size limit.
    let body = to_bytes(body, usize::MAX).await.unwrap_or_default();
    head.headers.remove(CONTENT_LENGTH);
    Response::from_parts(head, indent(&body).into())
}

/// Indents by four spaces, and ends with a line feed. It works on the text, because a parsed `Value` would sort the keys.
fn indent(json: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(2 * json.len());
    let mut depth = 0_usize;
    let mut bytes = json.iter().copied();
    while let Some(byte) = bytes.next() {
        // A response that a server has sent to this worker is already indented.
        if byte.is_ascii_whitespace() {
            continue;
        }
        let closes = matches!(byte, b']' | b'}');
        depth = depth.saturating_sub(closes.into());
        let starts_line = match out.last() {
            Some(b'[' | b'{' | b',') => !closes,
            _ => closes,
        };
        if starts_line {
            out.push(b'\n');
            out.resize(out.len() + 4 * depth, b' ');
        }
        out.push(byte);
        match byte {
            b'[' | b'{' => depth += 1,
            b':' => out.push(b' '),
            b'"' => copy_rest_of_string(&mut bytes, &mut out),
            _ => {}
        }
    }
    out.push(b'\n');
    out
}

fn copy_rest_of_string(bytes: &mut impl Iterator<Item = u8>, out: &mut Vec<u8>) {
    while let Some(byte) = bytes.next() {
        out.push(byte);
        match byte {
            b'\\' => out.extend(bytes.next()),
            b'"' => return,
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use serde::Serialize as _;
    use serde_json::ser::{PrettyFormatter, Serializer};
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn the_result_is_that_of_serde_json() {
        for value in [
            Value::Null,
            json!("a, b"),
            json!([]),
            json!({"a": [true, -1.5, {}, [[]]], "b: {": {"c": "\"[ \\", "d": "ä\n"}}),
        ] {
            let mut expected = Vec::new();
            let four = PrettyFormatter::with_indent(b"    ");
            value
                .serialize(&mut Serializer::with_formatter(&mut expected, four))
                .unwrap();
            expected.push(b'\n');
            assert_eq!(indent(value.to_string().as_bytes()), expected, "{value}");
            assert_eq!(indent(&expected), expected, "{value}");
        }
    }
}
