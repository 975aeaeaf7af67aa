//! Checks the links between pages, and the paths of pages that the program prints or comments name.

use std::fs;
use std::path::{Path, PathBuf};

/// Directories with build output or with other projects' files.
const FOREIGN_DIRECTORIES: [&str; 2] = ["target", "node_modules"];
/// The extensions of the source files that may name a page.
const SOURCE_EXTENSIONS: [&str; 7] = ["rs", "js", "sh", "py", "tf", "hcl", "service"];

pub(crate) fn root() -> &'static Path {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(2).unwrap()
}

/// Returns the path and the text of each of the project's files with one of these extensions.
pub(crate) fn files(extensions: &[&str]) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    let mut directories = vec![root().to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_str().unwrap();
            if name.starts_with('.') || FOREIGN_DIRECTORIES.contains(&name) {
                continue;
            }
            let extension = name.rsplit('.').next().unwrap();
            if path.is_dir() {
                directories.push(path);
            } else if extensions.contains(&extension) {
                let text = fs::read_to_string(&path).unwrap();
                found.push((path, text));
            }
        }
    }
    found
}

/// Returns a page's lines outside code blocks.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    page.lines().filter(move |line| {
        is_code ^= line.trim_start().starts_with("```");
        !is_code
    })
}

/// Returns the anchors that GitHub generates for a page's headings.
fn anchors(page: &str) -> Vec<String> {
    let is_kept = |c: &char| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_');
    let mut found = Vec::new();
    for line in prose(page).filter(|line| line.starts_with('#')) {
        let heading = line.trim_start_matches('#').trim().to_lowercase();
        let heading: String = heading.chars().filter(is_kept).collect();
        let plain = heading.replace(' ', "-");
        let numbered = (1..=found.len()).map(|number| format!("{plain}-{number}"));
        let mut candidates = std::iter::once(plain.clone()).chain(numbered);
        let unused = candidates.find(|anchor| !found.contains(anchor));
        found.extend(unused);
    }
    found
}

/// Returns the relative targets of a page's links and images, in Markdown or HTML.
fn links(page: &str) -> Vec<&str> {
    let mut found = Vec::new();
    for line in prose(page) {
        for start in ["](", "href=\"", "src=\"", "srcset=\""] {
            let rests = line.split(start).skip(1);
            found.extend(rests.filter_map(|rest| rest.split([')', '"']).next()));
        }
    }
    found.retain(|link| !link.contains("://"));
    found
}

/// Returns the paths of pages below `docs/` that a source file names, with their anchors.
fn named_pages(source: &str) -> Vec<&str> {
    let words = source.split(|c: char| !c.is_ascii_alphanumeric() && !"/.-_#".contains(c));
    let paths = words.map(|word| word.trim_start_matches("../").trim_end_matches('.'));
    let pages = paths.filter(|path| path.starts_with("docs/") && path.contains(".md"));
    pages.collect()
}

/// Whether a link's file exists, and has the link's anchor. `base` is the linking page.
fn resolves(base: &Path, link: &str) -> bool {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = match file {
        "" => base.to_owned(),
        file => base.parent().unwrap().join(file),
    };
    match anchor {
        "" => target.exists(),
        anchor => fs::read_to_string(target)
            .is_ok_and(|page| anchors(&page).iter().any(|found| found == anchor)),
    }
}

#[test]
fn every_relative_link_leads_somewhere() {
    let mut checked = 0_usize;
    let mut broken = Vec::new();
    for (path, page) in files(&["md"]) {
        for link in links(&page) {
            checked += 1;
            if !resolves(&path, link) {
                broken.push(format!("{}: {link}", path.display()));
            }
        }
    }
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
    assert!(checked > 500, "only {checked} links were found");
}

#[test]
fn every_page_that_the_source_names_exists() {
    let readme = root().join("README.md");
    let mut checked = 0_usize;
    let mut broken = Vec::new();
    for (path, source) in files(&SOURCE_EXTENSIONS) {
        for page in named_pages(&source) {
            checked += 1;
            if !resolves(&readme, page) {
                broken.push(format!("{}: {page}", path.display()));
            }
        }
    }
    assert!(broken.is_empty(), "outdated paths:\n{}", broken.join("\n"));
    assert!(checked > 10, "only {checked} paths were found");
}

#[test]
fn anchors_are_those_of_github() {
    let page = "# The cluster's `CA`\n```sh\n# a comment\n```\n## Limits\n### Limits";
    assert_eq!(anchors(page), ["the-clusters-ca", "limits", "limits-1"]);
}
