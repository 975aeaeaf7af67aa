//! A connection that carries one stream of items each way.

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadHalf, WriteHalf};

use super::RpcError;
use super::frame::{Frame, FrameReader, Kind, MAX_PAYLOAD};
use super::send_timeout::{self, SendTimeout};
use super::serve::Socket;

pub struct FrameStream {
    pub source: FrameSource,
    pub sink: FrameSink,
}

/// The receiving half. Cancel safe.
pub struct FrameSource {
    reader: FrameReader<ReadHalf<Socket>>,
    address: std::net::SocketAddr,
}

pub struct FrameSink {
    writer: WriteHalf<Socket>,
    pub(super) timeout: SendTimeout,
    buffer: BytesMut,
    address: std::net::SocketAddr,
}

impl FrameStream {
    pub(super) fn new(
        reader: FrameReader<ReadHalf<Socket>>,
        writer: WriteHalf<Socket>,
        timeout: SendTimeout,
        address: std::net::SocketAddr,
    ) -> Self {
        Self {
            source: FrameSource { reader, address },
            sink: FrameSink {
                writer,
                timeout,
                buffer: BytesMut::new(),
                address,
            },
        }
    }

    /// Opens a stream on a new connection; the payload `open` identifies the kind of stream.
    pub async fn open(dialed: super::dial::Dialed, open: Vec<u8>) -> Result<Self, RpcError> {
        let address = dialed.address;
        let (reader, writer) = tokio::io::split(dialed.socket);
        let mut stream = Self::new(
            FrameReader::new(reader),
            writer,
            dialed.send_timeout,
            address,
        );
        stream.sink.push(Frame::new(Kind::Open, 0, open)).await?;
        Ok(stream)
    }
}

impl FrameSource {
    /// Returns the next item. The end of the stream is an error, too.
    pub async fn next(&mut self) -> Result<Bytes, RpcError> {
        let closed = |reason: String| RpcError::Closed {
            address: self.address,
            reason,
        };
        match self.reader.next().await {
            Ok(Some(frame)) if frame.kind == Kind::Item => Ok(frame.payload),
            Ok(Some(frame)) => Err(closed(format!(
                "unexpected {:?} frame on an RPC stream",
                frame.kind
            ))),
            Ok(None) => Err(closed("the peer closed the stream".into())),
            Err(error) => Err(closed(error.to_string())),
        }
    }
}

impl FrameSink {
    /// Sends one item and flushes.
    pub async fn send(&mut self, item: impl Into<Bytes>) -> Result<(), RpcError> {
        self.push(Frame::new(Kind::Item, 0, item)).await
    }

    /// Sets whether the receiver may stop reading for two minutes, instead of 10 s, before the stream fails.
    /// The loss of the receiver's host is then noticed equally late.
    pub fn allow_slow_receiver(&self, is_allowed: bool) {
        self.timeout.set(if is_allowed {
            send_timeout::FOR_SLOW_RECEIVER
        } else {
            send_timeout::USUAL
        });
    }

    pub async fn close(&mut self) {
        let _ = self.writer.shutdown().await;
    }

    async fn push(&mut self, frame: Frame) -> Result<(), RpcError> {
        let address = self.address;
        let size = frame.payload.len();
        if size > MAX_PAYLOAD {
            return Err(RpcError::TooLarge { address, size });
        }
        self.buffer.clear();
        frame.write_to(&mut self.buffer);
        write_all(&mut self.writer, &self.buffer)
            .await
            .map_err(|error| RpcError::Closed {
                address,
                reason: error.to_string(),
            })
    }
}

pub(super) async fn write_all<W: AsyncWrite + Unpin>(
    writer: &mut W,
    bytes: &[u8],
) -> std::io::Result<()> {
    writer.write_all(bytes).await?;
    writer.flush().await
}

pub(super) trait Duplex: AsyncRead + AsyncWrite + Send + Sync + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Duplex for T {}
