//! The results, as a table and as JSON.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::cluster::Product;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Better {
    Less,
    More,
}

pub(crate) struct Figure {
    pub(crate) section: &'static str,
    pub(crate) name: String,
    pub(crate) unit: &'static str,
    pub(crate) better: Better,
    /// The project's target for Swarmer, in the figure's unit.
    pub(crate) target: Option<f64>,
    /// Or the target as a multiple of a peer's figure in the same run.
    pub(crate) wanted_of: Option<(Product, f64)>,
    samples: BTreeMap<Product, Vec<f64>>,
}

/// All lines, in the order in which they were measured.
#[derive(Default)]
pub(crate) struct Figures {
    lines: Vec<Figure>,
}

impl Figures {
    /// The line of that name; creates it if necessary.
    pub(crate) fn line(
        &mut self,
        section: &'static str,
        name: &str,
        unit: &'static str,
        better: Better,
        target: Option<f64>,
    ) -> &mut Figure {
        let place = self
            .lines
            .iter()
            .position(|line| line.section == section && line.name == name);
        let place = place.unwrap_or_else(|| {
            let figure = Figure {
                section,
                name: name.to_owned(),
                unit,
                better,
                target,
                wanted_of: None,
                samples: BTreeMap::new(),
            };
            // After the other lines of its section.
            let last = self.lines.iter().rposition(|line| line.section == section);
            let at = last.map_or(self.lines.len(), |last| last + 1);
            self.lines.insert(at, figure);
            at
        });
        &mut self.lines[place]
    }

    pub(crate) fn table(&self) -> String {
        let head = ["", "n", "swarmer", "(min-max)", "target", "peers"];
        let mut rows = vec![head.map(str::to_owned).to_vec()];
        let mut section = "";
        for line in &self.lines {
            if line.section != section {
                section = line.section;
                rows.push(vec![section.to_owned()]);
            }
            rows.push(line.row());
        }
        layout(&rows)
    }

    pub(crate) fn json(&self) -> Value {
        let lines = self.lines.iter().map(|line| {
            let samples: BTreeMap<_, _> = (line.samples.iter())
                .map(|(product, samples)| {
                    (
                        product.name(),
                        json!({"median": median(samples), "samples": samples}),
                    )
                })
                .collect();
            json!({
                "section": line.section, "name": line.name, "unit": line.unit,
                "better": if line.better == Better::Less { "less" } else { "more" },
                "target": line.target, "target_met": line.met(), "measured": samples,
            })
        });
        Value::Array(lines.collect())
    }
}

impl Figure {
    pub(crate) fn add(&mut self, product: Product, value: f64) {
        self.samples.entry(product).or_default().push(value);
    }

    pub(crate) fn median(&self, product: Product) -> Option<f64> {
        self.samples.get(&product).map(|samples| median(samples))
    }

    /// Swarmer's figure by the peer's.
    fn ratio(&self, peer: Product) -> Option<f64> {
        let ours = self.median(Product::Swarmer)?;
        let theirs = self.median(peer)?;
        (theirs > 0.0).then(|| ours / theirs)
    }

    fn met(&self) -> Option<bool> {
        let (value, target) = match self.wanted_of {
            Some((peer, times)) => (self.ratio(peer)?, times),
            None => (self.median(Product::Swarmer)?, self.target?),
        };
        Some(match self.better {
            Better::Less => value <= target,
            Better::More => value >= target,
        })
    }

    fn row(&self) -> Vec<String> {
        let unit = self.unit;
        let value = self
            .median(Product::Swarmer)
            .map(|median| format!("{} {unit}", short(median)));
        let ours = self
            .samples
            .get(&Product::Swarmer)
            .map_or(&[][..], Vec::as_slice);
        let spread = if ours.len() > 1 {
            let low = ours.iter().copied().fold(f64::INFINITY, f64::min);
            let high = ours.iter().copied().fold(0.0, f64::max);
            format!("({}-{})", short(low), short(high))
        } else {
            String::new()
        };
        let peers = self
            .samples
            .iter()
            .filter(|(peer, _)| **peer != Product::Swarmer);
        let peers = peers.map(|(peer, samples)| {
            let ratio = self.ratio(*peer).map(|ratio| format!("({ratio:.2}x)"));
            format!(
                "{} {} {}",
                peer.name(),
                short(median(samples)),
                ratio.as_deref().unwrap_or(unit)
            )
        });
        let met = self
            .met()
            .map_or("", |met| if met { ": met" } else { ": MISSED" });
        let sign = if self.better == Better::Less {
            "<="
        } else {
            ">="
        };
        let target = match (self.wanted_of, self.target) {
            (Some((peer, times)), _) => format!("{sign} {times}x {}{met}", peer.name()),
            (None, Some(target)) => {
                let wanted = format!("{sign} {} {unit}", short(target));
                format!("{}{met}", wanted.trim_end())
            }
            (None, None) => String::new(),
        };
        vec![
            format!("  {}", self.name),
            ours.len().to_string(),
            value.unwrap_or_default(),
            spread,
            target,
            peers.collect::<Vec<_>>().join(", "),
        ]
    }
}

/// 0 without samples.
pub(crate) fn median(samples: &[f64]) -> f64 {
    let mut sorted = samples.to_vec();
    sorted.sort_by(f64::total_cmp);
    let middle = sorted.len() / 2;
    match (sorted.len() % 2, sorted.get(middle)) {
        (_, None) => 0.0,
        (1, Some(value)) => *value,
        (_, Some(value)) => (value + sorted[middle - 1]) / 2.0,
    }
}

fn short(value: f64) -> String {
    if value >= 100.0 {
        format!("{value:.0}")
    } else if value < 10.0 {
        format!("{value:.2}")
    } else {
        format!("{value:.1}")
    }
}

fn layout(rows: &[Vec<String>]) -> String {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column: usize| {
        let cells = rows
            .iter()
            .filter(|row| row.len() > 1)
            .filter_map(|row| row.get(column));
        cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..columns).map(width).collect();
    let mut text = String::new();
    for row in rows {
        let cells = row
            .iter()
            .zip(&widths)
            .enumerate()
            .map(|(column, (cell, width))| {
                if column == 0 || column + 1 == columns {
                    format!("{cell:<width$}")
                } else {
                    format!("{cell:>width$}")
                }
            });
        text.push_str(cells.collect::<Vec<_>>().join("  ").trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn medians_and_ratios() {
        assert_eq!(median(&[3.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(&[4.0, 1.0, 2.0, 3.0]), 2.5);
        let mut figures = Figures::default();
        let line = figures.line("s", "n", "ms", Better::Less, Some(10.0));
        line.add(Product::Swarmer, 5.0);
        line.add(Product::Consul, 20.0);
        assert_eq!(
            (line.ratio(Product::Consul), line.met()),
            (Some(0.25), Some(true))
        );
        assert_eq!(line.ratio(Product::Etcd), None);
        line.wanted_of = Some((Product::Consul, 0.2));
        assert!(
            figures
                .table()
                .contains("<= 0.2x consul: MISSED  consul 20.0 (0.25x)")
        );
    }
}
