//! The settings of a scheduled job, and its due times.

use std::time::Duration;

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use serde::{Deserialize, Serialize};
use swarmer_core::model::{UnixMillis, duration};

use crate::spec::Spec;
use crate::spec::job_labels::{CRON_LABEL, TIME_ZONE_LABEL, TIMEOUT_LABEL};

/// Longer label values are cut, so that they cannot fill the job's record. No valid value is that long.
const LONGEST_VALUE: usize = 500;
const FIELDS: &str = "write five fields (minute, hour, day of the month, month, day of the week), such as \"0 3 * * *\"";

/// The values of a job's labels, as they are written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    pub cron: String,
    pub time_zone: Option<String>,
    pub timeout: Option<String>,
}

pub(super) struct Schedule {
    cron: Cron,
    zone: TimeZone,
}

impl Settings {
    pub(super) fn of(spec: &Spec) -> Self {
        let label = |key: &str| {
            let value = spec.find_label(key)?.trim();
            let value = &value[..value.floor_char_boundary(LONGEST_VALUE)];
            (!value.is_empty()).then(|| value.to_owned())
        };
        Self {
            cron: label(CRON_LABEL).unwrap_or_default(),
            time_zone: label(TIME_ZONE_LABEL),
            timeout: label(TIMEOUT_LABEL),
        }
    }

    /// The error names the invalid label, and says what to write instead.
    pub(super) fn validate(&self) -> Result<(), String> {
        self.timeout()?;
        match self.schedule()?.next_after(UnixMillis::ZERO) {
            Some(_) => Ok(()),
            None => Err(format!(
                "{CRON_LABEL}: {:?} is never due, because that date does not exist",
                self.cron
            )),
        }
    }

    pub(super) fn schedule(&self) -> Result<Schedule, String> {
        let text = &self.cron;
        if text.contains("TZ=") {
            return Err(format!(
                "{CRON_LABEL}: {text:?} contains a time zone: put it in the label {TIME_ZONE_LABEL}"
            ));
        }
        let fields = text.split_whitespace().count();
        if fields != 5 && !(fields == 1 && text.starts_with('@')) {
            return Err(format!(
                "{CRON_LABEL}: {text:?} is not a schedule: {FIELDS}"
            ));
        }
        // As in Vixie cron, a time of day runs once when daylight saving time skips or repeats it.
        let parser = CronParser::builder()
            .seconds(Seconds::Disallowed)
            .year(Year::Disallowed)
            .sloppy_ranges(true)
            .fixed_time_rule(FixedTimeRule::NoWildcard);
        let cron = parser.build().parse(text).map_err(|error| {
            let error = error.to_string();
            let error = error.trim_end_matches('.');
            format!("{CRON_LABEL}: {text:?} is not a schedule ({error}): {FIELDS}")
        })?;
        let zone = self.zone()?;
        Ok(Schedule { cron, zone })
    }

    fn zone(&self) -> Result<TimeZone, String> {
        let Some(name) = &self.time_zone else {
            return Ok(TimeZone::UTC);
        };
        TimeZone::get(name).map_err(|_| {
            format!(
                "{TIME_ZONE_LABEL}: {name:?} is not a time zone: use a name such as Europe/Berlin or America/New_York"
            )
        })
    }

    pub(super) fn timeout(&self) -> Result<Option<Duration>, String> {
        let Some(text) = &self.timeout else {
            return Ok(None);
        };
        match duration::parse(text) {
            Ok(timeout) if timeout >= Duration::from_secs(1) => Ok(Some(timeout)),
            _ => Err(format!(
                "{TIMEOUT_LABEL}: {text:?} is not a duration of at least 1s: write it with a unit, such as 90s, 30m or 2h"
            )),
        }
    }

    /// Formats a time in the job's time zone, such as `2026-12-27 03:00 CET`.
    pub(super) fn local_time(&self, time: UnixMillis) -> String {
        let zone = self.zone().unwrap_or(TimeZone::UTC);
        format_time(time, &zone, "%Y-%m-%d %H:%M %Z")
    }
}

impl Schedule {
    pub(super) fn next_after(&self, time: UnixMillis) -> Option<UnixMillis> {
        let next = self
            .cron
            .find_next_occurrence(&zoned(time, &self.zone)?, false);
        unix_millis(&next.ok()?)
    }

    /// The last due time that is later than `after`, and not later than `now`.
    pub(super) fn last_between(&self, after: UnixMillis, now: UnixMillis) -> Option<UnixMillis> {
        let first = self.next_after(after).filter(|first| *first <= now)?;
        let last = self
            .cron
            .find_previous_occurrence(&zoned(now, &self.zone)?, true);
        let last = last.ok().as_ref().and_then(unix_millis);
        Some(last.unwrap_or(first).clamp(first, now))
    }
}

/// The ID of the run for a due time: its minute in UTC, which daylight saving time never repeats.
pub(super) fn run_id(due: UnixMillis) -> String {
    format_time(due, &TimeZone::UTC, "%Y%m%d%H%M")
}

fn format_time(time: UnixMillis, zone: &TimeZone, format: &str) -> String {
    zoned(time, zone).map_or_else(String::new, |time| time.strftime(format).to_string())
}

fn zoned(time: UnixMillis, zone: &TimeZone) -> Option<ZonedDateTime> {
    let time = Timestamp::from_second(i64::try_from(time.as_secs()).ok()?).ok()?;
    Some(ZonedDateTime::new(time, zone.clone()))
}

fn unix_millis(time: &ZonedDateTime) -> Option<UnixMillis> {
    u64::try_from(time.timestamp().as_millisecond())
        .ok()
        .map(UnixMillis)
}
