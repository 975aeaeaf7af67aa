//! The progress line on standard error. It appears when a command has printed nothing for a second,
//! and is erased before anything else is printed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use indicatif::{DecimalBytes, FormattedDuration, ProgressBar, ProgressStyle};
use parking_lot::Mutex;

use super::table::clean;
use swarmer_runtime::http_client::AgentClient;
use swarmer_runtime::task::clock;

const DELAY: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_millis(100);

static ENABLED: AtomicBool = AtomicBool::new(false);
static LINE: Mutex<Option<Line>> = Mutex::new(None);

struct Line {
    message: String,
    /// The bytes that have been transferred, and their total if it is known.
    bytes: Option<(Arc<AtomicU64>, Option<u64>)>,
    begun: Instant,
    last_output: Instant,
    /// `None` while the line is not on the screen.
    bar: Option<ProgressBar>,
}

pub(super) fn enable() {
    ENABLED.store(true, Ordering::Relaxed);
}

/// Shows progress until `work` ends. Calls must not be nested.
pub async fn during<T>(message: &str, work: impl Future<Output = T>) -> T {
    if !ENABLED.load(Ordering::Relaxed) {
        return work.await;
    }
    let _shown = Shown::new(message);
    // No thread draws, so nothing is drawn while a question waits for its answer.
    let draw = async {
        loop {
            tokio::time::sleep(TICK).await;
            with_line(Line::draw);
        }
    };
    tokio::select! {
        done = work => done,
        never = draw => never,
    }
}

/// Describes what the command is waiting for now.
pub fn set(message: &str) {
    with_line(|line| {
        line.message = clean(message);
        line.bytes = None;
    });
}

/// Like [`set`], and counts the bytes that the returned client sends and receives.
pub(crate) fn transfer(message: &str, total: Option<usize>, client: AgentClient) -> AgentClient {
    let count = Arc::new(AtomicU64::new(0));
    set(message);
    with_line(|line| line.bytes = Some((Arc::clone(&count), total.map(|total| total as u64))));
    client.with_byte_counter(count)
}

/// Erases the line, so that something else can be printed.
pub fn hide() {
    with_line(|line| {
        line.last_output = clock::now();
        if let Some(bar) = line.bar.take() {
            bar.finish_and_clear();
        }
    });
}

fn with_line(change: impl FnOnce(&mut Line)) {
    LINE.lock().as_mut().map(change);
}

impl Line {
    fn draw(&mut self) {
        if self.last_output.elapsed() < DELAY {
            return;
        }
        let bytes = self.bytes.as_ref();
        let bytes = bytes.map(|(count, total)| (count.load(Ordering::Relaxed), *total));
        let amount = match bytes {
            None => String::new(),
            Some((done, None)) => format!(" {}", DecimalBytes(done)),
            // The count includes HTTP headers.
            Some((done, Some(total))) => {
                format!(
                    " {} of {}",
                    DecimalBytes(done.min(total)),
                    DecimalBytes(total)
                )
            }
        };
        let bar = self.bar.get_or_insert_with(|| {
            let style = ProgressStyle::with_template("{spinner} {prefix} {wide_msg}");
            let style = style.unwrap_or_else(|_| ProgressStyle::default_spinner());
            ProgressBar::new_spinner().with_style(style.tick_chars(r"|/-\ "))
        });
        bar.set_prefix(format!(
            "{}{amount}",
            FormattedDuration(self.begun.elapsed())
        ));
        bar.set_message(self.message.clone());
        bar.tick();
    }
}

/// Erases the line when the work ends or is cancelled.
struct Shown;

impl Shown {
    fn new(message: &str) -> Self {
        *LINE.lock() = Some(Line {
            message: clean(message),
            bytes: None,
            begun: clock::now(),
            last_output: clock::now(),
            bar: None,
        });
        Self
    }
}

impl Drop for Shown {
    fn drop(&mut self) {
        hide();
        *LINE.lock() = None;
    }
}
