//! Follows the logs of services through restarts, deploys and the loss of nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::{self, AbortHandle, LocalBoxStream, SelectAll};
use swarmer_plan::operations::logs::Line;
use swarmer_plan::operations::selection;

use super::super::log_streams::{LogStream, Range};
use super::super::services::{Container, Services};
use super::printer::{Printer, Source};
use super::{Arguments, Cursors, sources};
use crate::failure::Failure;

/// Docker announces no new tasks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The cluster's members are read in every so many polls.
const POLLS_PER_REFRESH: u64 = 4;
/// New lines are collected for this long, and then printed in the order of their times.
const SORT_WINDOW: Duration = Duration::from_millis(200);
const MAX_HELD: usize = 10_000;

enum Event {
    Tasks(Result<Vec<Source>, Failure>),
    Line(Rc<Source>, Line),
    Ended(Rc<Source>, Result<(), Failure>),
}

struct Follower<'a> {
    services: &'a Services,
    since: Option<i128>,
    cursors: Cursors,
    events: SelectAll<LocalBoxStream<'a, Event>>,
    /// The logs that are being read, by task ID.
    open: BTreeMap<String, AbortHandle>,
    /// The tasks that have ended, and whose logs have been read completely.
    finished: BTreeSet<String>,
}

/// Returns only if standard output fails.
pub(super) async fn run(
    services: &Services,
    arguments: &Arguments,
    cursors: Cursors,
    printer: &mut Printer,
) -> io::Result<()> {
    let polls = stream::iter(0..)
        .then(|number| async move { Event::Tasks(poll(services, arguments, number).await) });
    let mut follower = Follower {
        services,
        since: arguments.since,
        cursors,
        events: stream::select_all([polls.boxed_local()]),
        open: BTreeMap::new(),
        finished: BTreeSet::new(),
    };
    let mut held = Vec::new();
    let mut ticks = tokio::time::interval(SORT_WINDOW);
    loop {
        tokio::select! {
            Some(event) = follower.events.next() => {
                held.extend(follower.handle(event, printer));
                if held.len() < MAX_HELD {
                    continue;
                }
            }
            _ = ticks.tick() => {}
        }
        held.sort_by_key(|(_, line): &(Rc<Source>, Line)| line.time);
        for (source, line) in held.drain(..) {
            printer.print(&source, &line)?;
        }
        printer.flush()?;
    }
}

/// The names are resolved again each time, because a deploy may add a service, or remove and recreate one.
async fn poll(
    services: &Services,
    arguments: &Arguments,
    number: u64,
) -> Result<Vec<Source>, Failure> {
    if number > 0 {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    if number % POLLS_PER_REFRESH == POLLS_PER_REFRESH - 1 {
        // The engines may answer even if this agent does not.
        let _ = services.engines.refresh().await;
    }
    let all = services.current().await?;
    let select =
        |names: &[String]| selection::several(&all, services.project(), names).unwrap_or_default();
    let selected = if arguments.services.is_empty() {
        select(&[])
    } else {
        arguments.services.chunks(1).flat_map(select).collect()
    };
    sources(services, &selected, arguments.index).await
}

impl Follower<'_> {
    fn handle(&mut self, event: Event, printer: &mut Printer) -> Option<(Rc<Source>, Line)> {
        match event {
            Event::Line(source, line) => {
                let cursor = self.cursors.entry(source.task.id.clone()).or_default();
                *cursor = line.time.max(*cursor);
                return Some((source, line));
            }
            Event::Ended(source, result) => {
                self.open.remove(&source.task.id);
                match result {
                    Ok(()) if source.task.has_ended() => {
                        self.finished.insert(source.task.id.clone());
                    }
                    // The next poll opens the log again, because the container may not have started yet.
                    Ok(()) => {}
                    Err(failure) => printer.missing(&source, &failure),
                }
            }
            Event::Tasks(Ok(sources)) => sources
                .into_iter()
                .for_each(|source| self.track(source, printer)),
            Event::Tasks(Err(Failure::Refused { status: 404, .. })) => {}
            Event::Tasks(Err(failure)) => printer.note(format!(
                "warning: cannot look for new tasks, still trying: {failure}"
            )),
        }
        None
    }

    fn track(&mut self, source: Source, printer: &mut Printer) {
        let id = source.task.id.clone();
        match self.services.container(&source.task) {
            _ if self.finished.contains(&id) => {}
            Ok(_) if self.open.contains_key(&id) => {}
            Ok(container) => {
                let range = Range {
                    since: self.cursors.get(&id).map(|time| time + 1).or(self.since),
                    follow: true,
                    ..Range::default()
                };
                let (events, handle) = stream::abortable(read(Rc::new(source), container, range));
                self.events.push(events.boxed_local());
                self.open.insert(id, handle);
            }
            // The connection to a dead node never ends by itself. If the node returns, reading resumes at the cursor.
            Err(failure) => {
                if let Some(handle) = self.open.remove(&id) {
                    handle.abort();
                }
                printer.missing(&source, &failure);
            }
        }
    }
}

/// The lines of one task, followed by [`Event::Ended`].
fn read(source: Rc<Source>, container: Container, range: Range) -> LocalBoxStream<'static, Event> {
    let opening = LogStream::open(container, source.task.has_tty, range);
    let events = stream::once(opening).flat_map(move |opened| {
        stream::unfold(Some((Rc::clone(&source), opened)), |state| async move {
            let (source, opened) = state?;
            let mut log = match opened {
                Ok(log) => log,
                Err(failure) => return Some((Event::Ended(source, Err(failure)), None)),
            };
            Some(match log.next().await {
                Ok(Some(line)) => (
                    Event::Line(Rc::clone(&source), line),
                    Some((source, Ok(log))),
                ),
                ended => (Event::Ended(source, ended.map(drop)), None),
            })
        })
    });
    events.boxed_local()
}
