//! The HTTP header `Retry-After`.

use std::time::{Duration, SystemTime};

use jiff::fmt::rfc2822::DateTimeParser;

/// Parses a number of seconds or a date (RFC 9110, section 10.2.3). A date in the past asks for no delay.
pub fn parse(value: &str, now: SystemTime) -> Option<Duration> {
    let value = value.trim();
    if let Ok(seconds) = value.parse() {
        return Duration::try_from_secs_f64(seconds).ok();
    }
    let parser = DateTimeParser::new().relaxed_weekday(true);
    let date = SystemTime::try_from(parser.parse_timestamp(value).ok()?).ok()?;
    date.duration_since(now).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_is_a_delay_or_a_date() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000);
        for (value, millis) in [
            (" 122400 ", Some(122_400_000)),
            ("0.5", Some(500)),
            ("Fri, 15 Jan 2027 08:02:00 GMT", Some(120_000)),
            ("Fri, 15 Jan 2027 07:00:00 GMT", None),
            ("-1", None),
            ("NaN", None),
            ("soon", None),
        ] {
            let expected = millis.map(Duration::from_millis);
            assert_eq!(parse(value, now), expected, "{value}");
        }
    }
}
