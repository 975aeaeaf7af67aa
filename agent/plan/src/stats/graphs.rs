//! Adds up the frames of all nodes to the lines that the web UI draws.

use std::collections::BTreeMap;

use serde::Serialize;
use swarmer_core::proxy::requests::Requests;

use super::{Frame, Frames, Range, SAMPLE_INTERVAL};

/// More lines in one graph cannot be told apart.
const MAX_LINES: usize = 8;

/// The JSON of `/v1/swarmer/graphs`. Times are Unix seconds.
#[derive(Debug, Serialize)]
pub struct Graphs {
    /// The start of the first value's interval.
    pub start: u64,
    pub step: u64,
    /// The end of the last value's interval.
    pub end: u64,
    pub graphs: Vec<Graph>,
    pub marks: Vec<Mark>,
    /// A sentence for each node whose samples are missing.
    pub missing: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct Mark {
    pub time: u64,
    pub what: String,
}

#[derive(Debug, Serialize)]
pub struct Graph {
    pub kind: Kind,
    /// The lines with the largest summaries.
    pub lines: Vec<Line>,
    /// The number of the other lines.
    pub omitted: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// These two are per minute, and their summary is the total number.
    Requests,
    Errors,
    /// The 95th percentile in milliseconds, also in the summary.
    Latency,
    /// In percent. The summary is the mean.
    Cpu,
    /// These two are in bytes, and their summary is the maximum.
    Memory,
    Disk,
}

#[derive(Debug, Serialize)]
pub struct Line {
    pub name: String,
    /// `None` is a gap: nothing was measured.
    pub values: Vec<Option<f64>>,
    pub summary: f64,
}

/// The values of each line, by its name.
type Columns<'f, T> = BTreeMap<&'f String, Vec<Option<T>>>;

impl Graphs {
    pub fn new(range: Range, now: u64) -> Self {
        Self {
            start: range.start(now),
            step: range.step(),
            // The newest sample is not complete yet.
            end: now - now % SAMPLE_INTERVAL,
            graphs: Vec::new(),
            marks: Vec::new(),
            missing: Vec::new(),
        }
    }

    fn length(&self) -> usize {
        usize::try_from(self.end.saturating_sub(self.start).div_ceil(self.step)).unwrap_or(0)
    }

    /// The frames of the period, each with its position and its node.
    fn placed<'f>(&self, frames: &'f Frames) -> Vec<(usize, &'f String, &'f Frame)> {
        let all = frames
            .iter()
            .flat_map(|(node, own)| own.iter().map(move |frame| (node, frame)));
        let place = |(node, frame): (&'f String, &'f Frame)| {
            let position =
                usize::try_from(frame.start.checked_sub(self.start)? / self.step).ok()?;
            (position < self.length()).then_some((position, node, frame))
        };
        all.filter_map(place).collect()
    }

    fn change<'f, T: Clone + Default>(
        &self,
        columns: &mut Columns<'f, T>,
        name: &'f String,
        position: usize,
        change: impl FnOnce(&mut T),
    ) {
        let values = columns
            .entry(name)
            .or_insert_with(|| vec![None; self.length()]);
        if let Some(value) = values.get_mut(position) {
            change(value.get_or_insert_default());
        }
    }

    /// Adds the CPU, memory and disk of each node.
    pub fn add_nodes(&mut self, frames: &Frames) {
        let [mut cpu, mut memory, mut disk] = [const { Columns::new() }; 3];
        for (position, node, frame) in self.placed(frames) {
            if frame.samples == 0 {
                continue;
            }
            let own = frame.node;
            let values = [
                (&mut cpu, own.usage.cpu_percent(frame.samples)),
                (
                    &mut memory,
                    own.usage.mean_memory(frame.samples).unwrap_or(0) as f64,
                ),
                (&mut disk, own.disk as f64),
            ];
            for (columns, value) in values {
                self.change(columns, node, position, |sum| *sum = value);
            }
        }
        self.add_levels([(Kind::Cpu, cpu), (Kind::Memory, memory), (Kind::Disk, disk)]);
    }

    /// Adds the requests of each route, and the CPU and memory of each service.
    pub fn add_services(&mut self, frames: &Frames) {
        let [mut cpu, mut memory] = [const { Columns::<f64>::new() }; 2];
        let mut routes = Columns::<Requests>::new();
        let placed = self.placed(frames);
        // A node that ran for a part of an interval has only that share of the service's mean.
        let mut longest = BTreeMap::<usize, u64>::new();
        for (position, _, frame) in &placed {
            let samples = longest.entry(*position).or_default();
            *samples = frame.samples.max(*samples);
        }
        for (position, _, frame) in placed {
            let samples = longest.get(&position).copied().unwrap_or(1);
            for (service, usage) in &frame.services {
                self.change(&mut cpu, service, position, |sum| {
                    *sum += usage.cpu_percent(samples)
                });
                if let Some(bytes) = usage.mean_memory(samples) {
                    self.change(&mut memory, service, position, |sum| *sum += bytes as f64);
                }
            }
            for (_, route, requests) in frame.requests() {
                self.change(&mut routes, route, position, |sum| sum.add(requests));
            }
        }
        let is_sampled = (0..self.length())
            .map(|position| self.missing.is_empty() && longest.contains_key(&position));
        self.add_routes(&routes, &Vec::from_iter(is_sampled));
        self.add_levels([(Kind::Cpu, cpu), (Kind::Memory, memory)]);
    }

    /// An interval without requests has the value 0 if any node was running then, and all nodes have answered.
    fn add_routes(&mut self, routes: &Columns<'_, Requests>, is_sampled: &[bool]) {
        for kind in [Kind::Requests, Kind::Errors, Kind::Latency] {
            let measure = |requests: &Requests| match kind {
                Kind::Requests => Some(requests.count() as f64),
                Kind::Errors => Some(requests.errors as f64),
                _ => requests.latency(0.95).map(|seconds| seconds * 1e3),
            };
            let lines = routes.iter().map(|(route, intervals)| {
                let mut total = Requests::default();
                let none = Requests::default();
                let values = (0..).zip(intervals).zip(is_sampled).map(
                    |((position, requests), is_sampled)| {
                        let requests = requests.as_ref().or(is_sampled.then_some(&none))?;
                        total.add(requests);
                        let seconds = self.step.min(self.end - self.start - position * self.step);
                        let factor = if kind == Kind::Latency {
                            1.0
                        } else {
                            60.0 / seconds as f64
                        };
                        Some(measure(requests)? * factor)
                    },
                );
                Line {
                    name: (*route).clone(),
                    values: values.collect(),
                    summary: measure(&total).unwrap_or(0.0),
                }
            });
            self.add(kind, lines.collect());
        }
    }

    fn add_levels<const N: usize>(&mut self, graphs: [(Kind, Columns<'_, f64>); N]) {
        for (kind, columns) in graphs {
            let lines = columns.into_iter().map(|(name, values)| {
                let known = || values.iter().flatten().copied();
                let summary = match kind {
                    Kind::Cpu => known().sum::<f64>() / known().count().max(1) as f64,
                    _ => known().fold(0.0, f64::max),
                };
                Line {
                    name: name.clone(),
                    values,
                    summary,
                }
            });
            self.add(kind, lines.collect());
        }
    }

    fn add(&mut self, kind: Kind, mut lines: Vec<Line>) {
        let omitted = lines.len().saturating_sub(MAX_LINES);
        lines.sort_by(|left, other| other.summary.total_cmp(&left.summary));
        lines.truncate(MAX_LINES);
        lines.sort_by(|left, other| left.name.cmp(&other.name));
        for value in lines.iter_mut().flat_map(|line| &mut line.values).flatten() {
            *value = (*value * 100.0).round() / 100.0;
        }
        if !lines.is_empty() {
            self.graphs.push(Graph {
                kind,
                lines,
                omitted,
            });
        }
    }
}
