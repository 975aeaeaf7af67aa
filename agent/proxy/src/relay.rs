//! Relays bytes in both directions, for WebSockets and for tunnels between nodes.
//!
//! An idle relay holds no buffer. Data is read into a buffer that the thread's relays share, and only what the
//! receiver does not take at once is copied.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

/// How long a connection may be idle after one side has closed it.
const HALF_CLOSED_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a side may refuse to read. It is long because a tunnel also carries requests with a long timeout.
pub(crate) const BLOCKED_TIMEOUT: Duration = Duration::from_secs(3600);
/// The most bytes that are read at once.
pub(crate) const BUFFER_SIZE: usize = 128 * 1024;

thread_local! {
    static BUFFER: RefCell<Box<[u8]>> = RefCell::new(vec![0; BUFFER_SIZE].into());
}

/// Returns when both sides have closed the connection, or when the client has failed.
///
/// A failure of the task counts as a close. A task may respond to an upload early and reset the connection, and
/// the client must still receive that response. `task_timeout` is how long the task may refuse to read.
pub(crate) async fn relay(
    mut client: impl AsyncRead + AsyncWrite + Unpin,
    mut task: impl AsyncRead + AsyncWrite + Unpin,
    task_timeout: Duration,
) {
    let mut up = Direction::default();
    let mut down = Direction {
        stops_on_write_failure: true,
        ..Direction::default()
    };
    let mut timer: Option<(Duration, Pin<Box<Sleep>>)> = None;
    poll_fn(|context| {
        let is_up_done = up.poll(context, &mut client, &mut task).is_ready();
        let is_down_done = down.poll(context, &mut task, &mut client).is_ready();
        if is_up_done && is_down_done || up.has_read_failed || down.has_write_failed {
            return Poll::Ready(());
        }
        let limit = if !down.unwritten.is_empty() {
            BLOCKED_TIMEOUT.max(task_timeout)
        } else if !up.unwritten.is_empty() {
            task_timeout
        } else if is_up_done || is_down_done {
            HALF_CLOSED_TIMEOUT
        } else {
            timer = None;
            return Poll::Pending;
        };
        let has_moved = std::mem::take(&mut up.has_moved) | std::mem::take(&mut down.has_moved);
        timer.take_if(|(running, _)| has_moved || *running != limit);
        let (_, sleep) = timer.get_or_insert_with(|| (limit, Box::pin(tokio::time::sleep(limit))));
        sleep.as_mut().poll(context)
    })
    .await;
}

#[derive(Default)]
struct Direction {
    unwritten: Bytes,
    needs_flush: bool,
    is_at_end: bool,
    is_done: bool,
    has_moved: bool,
    has_read_failed: bool,
    has_write_failed: bool,
    /// If this is false, further input is discarded after a failed write.
    stops_on_write_failure: bool,
}

impl Direction {
    fn poll(
        &mut self,
        context: &mut Context<'_>,
        from: &mut (impl AsyncRead + Unpin),
        to: &mut (impl AsyncWrite + Unpin),
    ) -> Poll<()> {
        while !self.is_done {
            if !self.unwritten.is_empty() {
                let mut unwritten = std::mem::take(&mut self.unwritten);
                unwritten.advance(self.write(context, to, &unwritten));
                if !unwritten.is_empty() {
                    self.unwritten = unwritten;
                    return Poll::Pending;
                }
            }
            if self.is_at_end {
                let _ = ready!(Pin::new(&mut *to).poll_shutdown(context));
                self.is_done = true;
            } else if self.has_write_failed && self.stops_on_write_failure {
                self.is_done = true;
            } else if self.poll_transfer(context, from, to).is_pending() {
                if self.needs_flush {
                    let flushed = ready!(Pin::new(&mut *to).poll_flush(context));
                    self.has_write_failed |= flushed.is_err();
                    self.needs_flush = false;
                }
                return Poll::Pending;
            }
        }
        Poll::Ready(())
    }

    /// Reads once, and writes as much of it as possible.
    fn poll_transfer(
        &mut self,
        context: &mut Context<'_>,
        from: &mut (impl AsyncRead + Unpin),
        to: &mut (impl AsyncWrite + Unpin),
    ) -> Poll<()> {
        BUFFER.with_borrow_mut(|buffer| {
            let mut buffer = ReadBuf::new(buffer);
            let read = ready!(Pin::new(from).poll_read(context, &mut buffer));
            // Many TLS clients close the connection without the alert that announces it.
            self.has_read_failed =
                read.is_err_and(|error| error.kind() != io::ErrorKind::UnexpectedEof);
            let data = buffer.filled();
            self.is_at_end = data.is_empty();
            let written = self.write(context, to, data);
            self.unwritten = Bytes::copy_from_slice(&data[written..]);
            Poll::Ready(())
        })
    }

    /// Writes until the receiver blocks. Returns how many bytes were written or discarded.
    fn write(
        &mut self,
        context: &mut Context<'_>,
        to: &mut (impl AsyncWrite + Unpin),
        data: &[u8],
    ) -> usize {
        let mut written = 0;
        while written < data.len() && !self.has_write_failed {
            match Pin::new(&mut *to).poll_write(context, &data[written..]) {
                Poll::Pending => return written,
                Poll::Ready(Ok(0) | Err(_)) => self.has_write_failed = true,
                Poll::Ready(Ok(count)) => {
                    written += count;
                    self.needs_flush = true;
                    self.has_moved = true;
                }
            }
        }
        data.len()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    #[tokio::test]
    async fn data_passes_a_slow_receiver_and_a_half_closed_connection() {
        let (mut client, near) = duplex(100_000);
        let (far, mut task) = duplex(7);
        let sent: Vec<u8> = (0..50_000_u32).map(|index| (index % 251) as u8).collect();
        let ends = async {
            client.write_all(&sent).await.unwrap();
            client.shutdown().await.unwrap();
            let mut received = Vec::new();
            let mut response = String::new();
            task.read_to_end(&mut received).await.unwrap();
            task.write_all(b"received everything").await.unwrap();
            drop(task);
            client.read_to_string(&mut response).await.unwrap();
            assert!(received == sent);
            assert_eq!(response, "received everything");
        };
        tokio::join!(relay(near, far, BLOCKED_TIMEOUT), ends);
    }
}
