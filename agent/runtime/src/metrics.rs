//! Metrics as values, and Prometheus' text format
//! (<https://prometheus.io/docs/instrumenting/exposition_formats/>).

use std::fmt;

/// Displays as Prometheus text.
#[derive(Debug)]
pub struct Metric {
    pub name: String,
    pub is_counter: bool,
    pub samples: Vec<Sample>,
    /// The `HELP` line is omitted if this is empty.
    help: String,
}

#[derive(Debug)]
pub struct Sample {
    pub labels: Vec<(&'static str, String)>,
    pub value: f64,
}

impl Metric {
    pub fn gauge(name: &str, help: &str) -> Self {
        Self {
            name: name.to_owned(),
            is_counter: false,
            samples: Vec::new(),
            help: help.to_owned(),
        }
    }

    pub fn counter(name: &str, help: &str) -> Self {
        Self {
            is_counter: true,
            ..Self::gauge(name, help)
        }
    }

    /// Adds a sample.
    #[must_use]
    pub fn with(mut self, labels: &[(&'static str, &str)], value: f64) -> Self {
        let labels = labels.iter().map(|&(key, text)| (key, text.to_owned()));
        let labels = labels.collect();
        self.samples.push(Sample { labels, value });
        self
    }

    /// Adds a sample for each value of one label.
    #[must_use]
    pub fn by(
        self,
        label: &'static str,
        samples: impl IntoIterator<Item = (impl ToString, u64)>,
    ) -> Self {
        samples.into_iter().fold(self, |metric, (text, value)| {
            metric.with(&[(label, &text.to_string())], value as f64)
        })
    }
}

impl fmt::Display for Metric {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, help, .. } = self;
        if !help.is_empty() {
            writeln!(out, "# HELP {name} {help}")?;
        }
        let kind = if self.is_counter { "counter" } else { "gauge" };
        writeln!(out, "# TYPE {name} {kind}")?;
        for Sample { labels, value } in &self.samples {
            let labels = labels.iter().map(|(key, text)| {
                let text = text
                    .replace('\\', r"\\")
                    .replace('"', r#"\""#)
                    .replace('\n', r"\n");
                format!("{key}=\"{text}\"")
            });
            match labels.collect::<Vec<_>>().join(",").as_str() {
                "" => writeln!(out, "{name} {value}")?,
                labels => writeln!(out, "{name}{{{labels}}} {value}")?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_stays_text() {
        let gauge = Metric::gauge("a", "").with(&[("route", "x\"} 1\n\\")], 2.0);
        assert_eq!(
            gauge.to_string().lines().nth(1),
            Some(r#"a{route="x\"} 1\n\\"} 2"#)
        );
    }

    #[test]
    fn a_metric_is_declared_before_its_samples() {
        let counter = Metric::counter("a", "b c").with(&[("x", "1"), ("y", "2")], 4e15);
        let text = "# HELP a b c\n# TYPE a counter\na{x=\"1\",y=\"2\"} 4000000000000000\n";
        assert_eq!(counter.to_string(), text);
        let gauge = Metric::gauge("g", "").with(&[], 0.5);
        assert_eq!(gauge.to_string(), "# TYPE g gauge\ng 0.5\n");
    }
}
