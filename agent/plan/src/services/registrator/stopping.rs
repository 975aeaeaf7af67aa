//! Containers that were told to stop. They leave DNS at once, since many programs close their port
//! long before they exit.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::spec::container::Container;
use crate::spec::swarm::SwarmService;

/// As in Docker.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// After the stop time-out Docker kills the container, which takes a moment on a busy machine.
const KILL_TAKES: Duration = Duration::from_secs(3);

/// In the order of their numbers, from 1 on.
const SIGNALS: [&str; 31] = [
    "HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2",
    "PIPE", "ALRM", "TERM", "STKFLT", "CHLD", "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG",
    "XCPU", "XFSZ", "VTALRM", "PROF", "WINCH", "IO", "PWR", "SYS",
];
const RTMIN: u8 = 34;
const RTMAX: u8 = 64;
const TERM: u8 = 15;

/// Reads a signal as Docker's API writes it: `15`, `TERM`, `SIGTERM`, `SIGRTMIN+3`.
pub fn signal_number(text: &str) -> Option<u8> {
    if let Ok(number) = text.parse() {
        return (1..=RTMAX).contains(&number).then_some(number);
    }
    let name = text.to_uppercase();
    let name = name.trim_prefix("SIG");
    if let Some(index) = SIGNALS.iter().position(|known| *known == name) {
        return u8::try_from(index + 1).ok();
    }
    let more = |text: &str| match text {
        "" => Some(0),
        text => text[1..].parse::<u8>().ok(),
    };
    let number = match (name.strip_prefix("RTMIN"), name.strip_prefix("RTMAX")) {
        (Some(rest), _) if rest.is_empty() || rest.starts_with('+') => {
            RTMIN.checked_add(more(rest)?)
        }
        (_, Some(rest)) if rest.is_empty() || rest.starts_with('-') => {
            RTMAX.checked_sub(more(rest)?)
        }
        _ => None,
    };
    number.filter(|number| (RTMIN..=RTMAX).contains(number))
}

/// The containers that were sent their stop signal, and until when each is expected to have exited.
/// Times are durations since a fixed point.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stopping(BTreeMap<String, Duration>);

impl Stopping {
    /// `container` was sent `signal`. Only its own stop signal means that it should end: others make
    /// programs reload their configuration, for example.
    pub fn signalled(
        &mut self,
        container: &Container,
        swarm: &[SwarmService],
        signal: u8,
        now: Duration,
    ) {
        let own = container.stop_signal.as_deref().and_then(signal_number);
        if signal == own.unwrap_or(TERM) {
            let until = now + stop_timeout(container, swarm) + KILL_TAKES;
            self.0.insert(container.id.clone(), until);
        }
    }

    /// The container has exited. If it starts again, that is another run.
    pub fn exited(&mut self, container: &str) {
        self.0.remove(container);
    }

    /// Forgets the containers whose time is over, and returns them: if they still run, they ignored
    /// the signal.
    pub fn overdue(&mut self, now: Duration) -> Vec<String> {
        let overdue = self.0.extract_if(.., |_, until| *until <= now);
        overdue.map(|(container, _)| container).collect()
    }

    /// When [`Self::overdue`] is next worth a call.
    pub fn next(&self) -> Option<Duration> {
        self.0.values().min().copied()
    }

    pub fn contains(&self, container: &str) -> bool {
        self.0.contains_key(container)
    }
}

/// The time-out of a Swarm service is not in its containers.
fn stop_timeout(container: &Container, swarm: &[SwarmService]) -> Duration {
    let service = container.task_of().map(|(id, _)| id);
    let service = swarm
        .iter()
        .find(|known| Some(known.id.as_str()) == service);
    let seconds = service.and_then(|service| service.stop_timeout);
    let seconds = seconds.or(container.stop_timeout);
    seconds.map_or(STOP_TIMEOUT, Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_are_read_as_docker_writes_them() {
        let cases = [
            ("15", Some(15)),
            ("SIGTERM", Some(15)),
            ("quit", Some(3)),
            ("SIGWINCH", Some(28)),
            ("SIGRTMIN+3", Some(37)),
            ("RTMIN", Some(34)),
            ("RTMAX-14", Some(50)),
            ("RTMIN-1", None),
            ("RTMIN+99", None),
            ("RTMIN+é", None),
            ("0", None),
            ("65", None),
            ("", None),
            ("SIGFOO", None),
        ];
        for (text, wanted) in cases {
            assert_eq!(signal_number(text), wanted, "{text:?}");
        }
    }

    #[test]
    fn a_container_stops_on_its_own_signal_until_its_time_out_is_over() {
        let service = |stop_timeout| SwarmService {
            id: "S1".into(),
            stop_timeout,
            ..SwarmService::default()
        };
        let task =
            ["id", "name"].map(|key| (format!("com.docker.swarm.service.{key}"), "S1".into()));
        // Signal, stop signal, its time-out, that of its Swarm service, and after how many seconds it is
        // overdue.
        type Case<'a> = (u8, Option<&'a str>, Option<u64>, Option<u64>, Option<u64>);
        let cases: [Case<'_>; 8] = [
            (15, None, None, None, Some(13)),
            (15, Some(""), Some(0), None, Some(3)),
            (1, None, None, None, None),
            (9, None, None, None, None),
            (15, Some("SIGQUIT"), None, None, None),
            (3, Some("SIGQUIT"), Some(60), None, Some(63)),
            (15, None, None, Some(120), Some(123)),
            (15, None, Some(60), Some(5), Some(8)),
        ];
        for (signal, own, timeout, swarm, wanted) in cases {
            let container = Container {
                id: "c".into(),
                stop_signal: own.map(str::to_owned),
                stop_timeout: timeout,
                labels: task.clone().into(),
                ..Container::default()
            };
            let begun = Duration::from_secs(100);
            let mut stopping = Stopping::default();
            stopping.signalled(&container, &[service(swarm)], signal, begun);
            let until = wanted.map(|seconds| begun + Duration::from_secs(seconds));
            assert_eq!(
                stopping.next(),
                until,
                "{signal} {own:?} {timeout:?} {swarm:?}"
            );
            let Some(until) = until else { continue };
            assert_eq!(stopping.overdue(until - Duration::from_millis(1)), [""; 0]);
            assert!(stopping.contains("c"));
            assert_eq!(stopping.overdue(until), ["c"]);
            assert!(!stopping.contains("c"));
        }
    }

    #[test]
    fn a_container_that_has_exited_may_start_again() {
        let container = Container {
            id: "c".into(),
            ..Container::default()
        };
        let mut stopping = Stopping::default();
        stopping.signalled(&container, &[], TERM, Duration::ZERO);
        stopping.exited("c");
        assert_eq!(stopping, Stopping::default());
    }
}
