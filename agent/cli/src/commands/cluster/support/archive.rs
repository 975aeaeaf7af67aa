//! The archive of `swarmer support`. Everything is masked as it is added.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use swarmer_api::support::HostReport;
use swarmer_core::model::size;
use swarmer_plan::support::{file_limit, mask, mask_json};
use swarmer_runtime::task::clock;
use tempfile::NamedTempFile;

use crate::failure::Failure;
use crate::terminal::output;
use crate::terminal::table::{Table, clean};

/// Before compression. GitHub accepts attachments of up to 25 MB.
const SIZE_LIMIT: usize = 20_000_000;
const DIRECTORY: &str = "swarmer-support";

#[derive(Default)]
pub(super) struct Archive {
    files: BTreeMap<String, String>,
    /// The reasons, by path.
    missing: BTreeMap<String, String>,
    /// The reasons, by node.
    unreached: BTreeMap<String, String>,
}

impl Archive {
    /// `directory` is empty, or ends with a slash.
    pub(super) fn add_report(&mut self, directory: &str, report: HostReport) {
        for (name, mut content) in report.files {
            mask_json(&mut content);
            let text = match content {
                Value::String(text) => text,
                other => format!("{other:#}\n"),
            };
            self.files.insert(format!("{directory}{name}"), text);
        }
        for (name, why) in report.missing {
            self.add_missing(&format!("{directory}{name}"), &why);
        }
    }

    pub(super) fn add_missing(&mut self, what: &str, why: &str) {
        self.missing.insert(what.to_owned(), mask(why));
    }

    pub(super) fn add_unreached(&mut self, node: &str, why: &str) {
        self.unreached.insert(node.to_owned(), mask(why));
    }

    /// Writes the archive, and prints what it contains.
    pub(super) fn save(mut self, path: Option<&Path>, json: bool) -> Result<(), Failure> {
        let now = clock::unix_millis();
        let time = clock::utc(now);
        let stamp = time.replace(['-', ':'], "").replace(' ', "-");
        let default = PathBuf::from(format!("{DIRECTORY}-{stamp}.tar.gz"));
        let path = path.unwrap_or(&default);
        self.cut_to(SIZE_LIMIT);
        let contents = self.contents();
        let version = env!("CARGO_PKG_VERSION");
        let index = format!("Collected by swarmer {version} at {time} UTC.\n\n{contents}");
        self.files.insert("contents.txt".to_owned(), index);
        let written = self.write(path, now.as_secs());
        let bytes = written.map_err(|error| Failure::file("create", path.display(), error))?;
        let file = path.display().to_string();
        if json {
            let files: Vec<&String> = self.files.keys().collect();
            return output::json(&json!({
                "file": file, "bytes": bytes, "files": files, "missing": self.missing, "unreached": self.unreached,
            }));
        }
        output::line(&format!(
            "{contents}\nWrote {file} ({}). It shows names and addresses, so read it before you publish it.",
            size(bytes)
        ))
    }

    /// Removes the first lines of the largest files.
    fn cut_to(&mut self, total: usize) {
        let limit = file_limit(self.files.values().map(String::len).collect(), total);
        for (path, text) in self.files.iter_mut().filter(|(_, text)| text.len() > limit) {
            let end = text.split_off(text.ceil_char_boundary(text.len() - limit));
            let (_, whole_lines) = end.split_once('\n').unwrap_or_default();
            whole_lines.clone_into(text);
            let why = "its first lines were cut to keep the size limit";
            self.missing.insert(path.clone(), why.to_owned());
        }
    }

    fn contents(&self) -> String {
        let mut directories: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for path in self.files.keys() {
            let (directory, name) = path.rsplit_once('/').unwrap_or((".", path));
            directories.entry(directory).or_default().push(name);
        }
        let mut table = Table::new(&["DIRECTORY", "FILES"]);
        for (directory, names) in directories {
            table.row([directory.to_owned(), names.join(" ")]);
        }
        let mut text = table.render();
        for (heading, reasons) in [("Missing", &self.missing), ("Not reached", &self.unreached)] {
            if !reasons.is_empty() {
                let _ = writeln!(text, "\n{heading}:");
            }
            for (what, why) in reasons {
                let _ = writeln!(text, "  {}", clean(&format!("{what}: {why}")));
            }
        }
        text
    }

    /// Creates a file that only its owner can read, and returns its size. An existing file is never replaced.
    fn write(&self, path: &Path, modified: u64) -> io::Result<u64> {
        let absolute = std::path::absolute(path)?;
        let file = NamedTempFile::new_in(absolute.parent().unwrap_or(&absolute))?;
        let mut tar = tar::Builder::new(GzEncoder::new(file, Compression::default()));
        for (name, text) in &self.files {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            header.set_mode(0o644);
            header.set_mtime(modified);
            tar.append_data(&mut header, format!("{DIRECTORY}/{name}"), text.as_bytes())?;
        }
        let file = tar.into_inner()?.finish()?.persist_noclobber(path)?;
        Ok(file.metadata()?.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_contents_name_what_was_cut_and_who_was_not_reached() {
        let mut report = HostReport::default();
        report.add("agent.log", Ok("older\nold\nPIN=1234\n".into()));
        report.add("docker.log", Err("no journal".to_owned()));
        let mut archive = Archive::default();
        archive.add_report("nodes/s1/", report);
        archive.add_unreached("w1", "timed out");
        archive.cut_to(15);
        assert_eq!(archive.files["nodes/s1/agent.log"], "PIN=(hidden)\n");
        let expected = "\
DIRECTORY  FILES
nodes/s1   agent.log

Missing:
  nodes/s1/agent.log: its first lines were cut to keep the size limit
  nodes/s1/docker.log: no journal

Not reached:
  w1: timed out
";
        assert_eq!(archive.contents(), expected);
    }
}
