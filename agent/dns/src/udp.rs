//! DNS over UDP: one task for each socket.

use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::UdpSocket;

use swarmer_runtime::task::{Shutdown, spawn};

use super::responder::{PendingQuery, Responder, Response};
use super::stats::Transport;

/// The receive buffer's size. The kernel truncates longer packets, which makes them malformed.
const MAX_QUERY: usize = 4096;
/// The most packets that are answered before the task yields.
const BURST: usize = 64;
/// The pause after an error of the socket, for example no memory.
const ERROR_PAUSE: Duration = Duration::from_millis(50);

pub(super) async fn serve(socket: UdpSocket, responder: Arc<Responder>, shutdown: Shutdown) {
    let socket = Arc::new(socket);
    let mut worker = Worker {
        socket,
        responder,
        shuffler: fastrand::Rng::new(),
        query: vec![0; MAX_QUERY],
        out: Vec::with_capacity(MAX_QUERY),
        answers: Answers::default(),
    };
    let work = async {
        loop {
            if let Err(error) = worker.burst().await {
                tracing::warn!(%error, "cannot receive DNS queries on the UDP socket");
                tokio::time::sleep(ERROR_PAUSE).await;
            }
        }
    };
    tokio::select! {
        () = work => {}
        () = shutdown.begun() => {}
    }
}

struct Worker {
    socket: Arc<UdpSocket>,
    responder: Arc<Responder>,
    shuffler: fastrand::Rng,
    query: Vec<u8>,
    out: Vec<u8>,
    answers: Answers,
}

impl Worker {
    async fn burst(&mut self) -> io::Result<()> {
        self.socket.readable().await?;
        let received = (0..BURST).try_for_each(|_| {
            let (length, client) = self.socket.try_recv_from(&mut self.query)?;
            self.answer(length, client);
            io::Result::Ok(())
        });
        self.answers.send(&self.socket).await;
        match received {
            Ok(()) => tokio::task::yield_now().await,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn answer(&mut self, length: usize, client: SocketAddr) {
        // Source port 0 cannot be answered, and only occurs in forged packets.
        if client.port() == 0 {
            return;
        }
        let packet = self.query.get(..length).unwrap_or_default();
        let response = self.responder.respond(
            packet,
            client.ip(),
            Transport::Udp,
            &mut self.shuffler,
            &mut self.out,
        );
        match response {
            Response::Ignored => {}
            Response::Answered => self.answers.add(&self.out, client),
            Response::Pending(pending) => self.later(pending, client),
        }
    }

    fn later(&self, pending: PendingQuery, client: SocketAddr) {
        let responder = Arc::clone(&self.responder);
        let socket = Arc::clone(&self.socket);
        spawn("dns-upstream", async move {
            if let Some(answer) = responder.run(pending).await {
                send(&socket, &answer, client).await;
            }
        });
    }
}

/// The answers of one burst.
#[derive(Default)]
struct Answers {
    bytes: Vec<u8>,
    packets: Vec<(Range<usize>, SocketAddr)>,
}

impl Answers {
    fn add(&mut self, answer: &[u8], client: SocketAddr) {
        let start = self.bytes.len();
        self.bytes.extend(answer);
        self.packets.push((start..self.bytes.len(), client));
    }

    async fn send(&mut self, socket: &UdpSocket) {
        #[cfg(target_os = "linux")]
        let sent = self.send_together(socket);
        #[cfg(not(target_os = "linux"))]
        let sent = 0;
        for (range, client) in self.packets.drain(..).skip(sent) {
            send(socket, &self.bytes[range], client).await;
        }
        self.bytes.clear();
    }

    /// Sends the answers in one system call, which stops at a packet that fails or would block. Returns how many were
    /// sent.
    #[cfg(target_os = "linux")]
    fn send_together(&self, socket: &UdpSocket) -> usize {
        use rustix::net::{MMsgHdr, SendAncillaryBuffer, SendFlags, SocketAddrAny, sendmmsg};

        if self.packets.len() < 2 {
            return 0;
        }
        let parts = self.packets.iter().map(|(range, client)| {
            let bytes = [io::IoSlice::new(&self.bytes[range.clone()])];
            (
                SocketAddrAny::from(*client),
                bytes,
                SendAncillaryBuffer::default(),
            )
        });
        let mut parts: Vec<_> = parts.collect();
        let messages = parts
            .iter_mut()
            .map(|(client, bytes, control)| MMsgHdr::new_with_addr(client, bytes, control));
        sendmmsg(
            socket,
            &mut messages.collect::<Vec<_>>(),
            SendFlags::empty(),
        )
        .unwrap_or(0)
    }
}

/// Errors are ignored: a client that got no answer asks again.
async fn send(socket: &UdpSocket, answer: &[u8], client: SocketAddr) {
    let sent = match socket.try_send_to(answer, client) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            socket.send_to(answer, client).await
        }
        sent => sent,
    };
    if let Err(error) = sent {
        tracing::debug!(%client, %error, "cannot send a DNS response");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_client_gets_its_answer_once_also_behind_one_that_cannot_be_sent() {
        let bind = async || UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let server = bind().await;
        let ann = bind().await;
        let bob = bind().await;
        let too_long = "x".repeat(70_000);
        let mut answers = Answers::default();
        for burst in [
            vec![(&ann, "a1"), (&bob, "b1"), (&ann, &too_long), (&bob, "b2")],
            vec![(&bob, "b3"), (&ann, "a2")],
        ] {
            for (client, text) in burst {
                answers.add(text.as_bytes(), client.local_addr().unwrap());
            }
            answers.send(&server).await;
        }
        for (client, texts) in [(&ann, "a1 a2"), (&bob, "b1 b2 b3")] {
            for text in texts.split(' ') {
                let mut packet = [0; 16];
                let received =
                    tokio::time::timeout(Duration::from_secs(10), client.recv(&mut packet));
                let length = received.await.unwrap().unwrap();
                assert_eq!(&packet[..length], text.as_bytes());
            }
        }
    }
}
