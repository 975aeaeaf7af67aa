//! An HTTP client outside the cluster, which decides whether a site works.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, anyhow, ensure};
use harness::lab::{Lab, Machine};
use harness::process;

pub(super) const HOST: &str = "shop.example.com";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Answer {
    /// 0 if there was no response.
    pub(super) status: u16,
    pub(super) page: String,
}

pub(super) struct Visitor {
    machine: Arc<Machine>,
    /// The node to which the site's name resolves.
    node: IpAddr,
    origin: String,
}

impl Visitor {
    /// `origin` has the scheme, [`HOST`], and a port if it is not the default.
    pub(super) fn new(lab: &Lab, name: &str, node: IpAddr, origin: &str) -> Result<Self> {
        Ok(Self {
            machine: lab.machine(name)?,
            node,
            origin: origin.to_owned(),
        })
    }

    /// Requests each path of a curl pattern such as `/[1-5]`, ten times a second, without retries.
    pub(super) fn request(&self, method: &str, paths: &str) -> Result<Vec<Answer>> {
        let mut curl = self.machine.command("curl");
        curl.args(["-s", "--insecure", "--max-time", "20", "--rate", "10/s"]);
        curl.args(["--connect-to", &format!("::{}:", self.node), "-X", method]);
        curl.args(["--write-out", "%{errormsg}\x1f%{http_code}\x1e"]);
        let output = process::output(curl.arg(format!("{}{paths}", self.origin)))?;
        let text = process::printed(&output);
        let records = text
            .split('\x1e')
            .filter_map(|record| record.split_once('\x1f'));
        let answers = records.map(|(page, status)| {
            Ok(Answer {
                status: status.parse()?,
                page: page.trim().to_owned(),
            })
        });
        let answers: Vec<Answer> = answers.collect::<Result<_>>()?;
        ensure!(!answers.is_empty(), "curl has made no request: {text}");
        Ok(answers)
    }
}

/// Fails unless all visitors get this page.
pub(super) fn all_get(visitors: &[Visitor], page: &str) -> Result<()> {
    visitors.iter().try_for_each(|visitor| {
        let answers = visitor.request("GET", "/")?;
        let is_right = |answer: &Answer| answer.status == 200 && answer.page == page;
        ensure!(
            answers.iter().all(is_right),
            "{} gets {answers:?} instead of {page:?}",
            visitor.machine.name()
        );
        Ok(())
    })
}

/// Runs `act` while the visitors browse the site. Returns its result, and each answer with its visitor's name.
pub(super) fn browse_during<T>(
    visitors: &[Visitor],
    act: impl FnOnce() -> Result<T>,
) -> Result<(T, Vec<(&str, Answer)>)> {
    let is_over = &AtomicBool::new(false);
    std::thread::scope(|scope| {
        let threads = visitors.iter().map(|visitor| {
            scope.spawn(move || {
                let mut answers = Vec::new();
                while answers.is_empty() || !is_over.load(Ordering::SeqCst) {
                    let more = visitor.request("GET", "/page/[1-20]")?.into_iter();
                    answers.extend(more.map(|answer| (visitor.machine.name(), answer)));
                }
                anyhow::Ok(answers)
            })
        });
        let threads: Vec<_> = threads.collect();
        let result = act();
        is_over.store(true, Ordering::SeqCst);
        let mut answers = Vec::new();
        for thread in threads {
            answers.extend(thread.join().map_err(|_| anyhow!("a visitor panicked"))??);
        }
        Ok((result?, answers))
    })
}

/// Like [`browse_during`], but fails if any request does.
pub(super) fn no_request_fails<T>(
    visitors: &[Visitor],
    act: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let (result, answers) = browse_during(visitors, act)?;
    let failed = answers.iter().filter(|(_, answer)| answer.status != 200);
    let failed: Vec<_> = failed.collect();
    let summary = format!("{} of {} requests failed", failed.len(), answers.len());
    ensure!(
        failed.is_empty(),
        "{summary}: {:?}",
        Vec::from_iter(failed.iter().take(6))
    );
    eprintln!("    {summary}");
    Ok(result)
}
