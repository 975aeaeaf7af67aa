//! Notifications to the service manager (systemd)
//! (<https://www.freedesktop.org/software/systemd/man/latest/sd_notify.html>).

use std::ffi::{OsStr, OsString};
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::os::fd::BorrowedFd;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};

const NAME: &str = "NOTIFY_SOCKET";
/// The longest time for which a busy service manager may block this process.
const SEND_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct NotifySocket {
    socket: UnixDatagram,
    to: SocketAddr,
}

impl NotifySocket {
    /// Returns `None` if `NOTIFY_SOCKET` is unset or unusable.
    pub fn from_environment() -> Option<Self> {
        Self::of(std::env::var_os(NAME))
    }

    /// Opens the socket that `wanted`, the value of `NOTIFY_SOCKET`, names.
    pub fn of(wanted: Option<OsString>) -> Option<Self> {
        let wanted = wanted.filter(|text| !text.is_empty())?;
        match open(&wanted) {
            Ok((socket, to)) => Some(Self { socket, to }),
            Err(error) => {
                tracing::warn!("{NAME} is {wanted:?}, which cannot be used: {error}");
                None
            }
        }
    }

    pub fn send(&self, text: &str) {
        if let Err(error) = self.socket.send_to_addr(text.as_bytes(), &self.to) {
            tracing::debug!("cannot notify the service manager: {error}");
        }
    }

    /// Sends `text` together with a duplicate of the file descriptor `file`.
    pub fn send_with(&self, text: &str, file: BorrowedFd<'_>) -> io::Result<()> {
        let socket = UnixDatagram::unbound()?;
        socket.set_write_timeout(Some(SEND_TIMEOUT))?;
        socket.connect_addr(&self.to)?;
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut files = SendAncillaryBuffer::new(&mut space);
        let files_of_message = [file];
        files.push(SendAncillaryMessage::ScmRights(&files_of_message));
        let text = [IoSlice::new(text.as_bytes())];
        sendmsg(&socket, &text, &mut files, SendFlags::empty())?;
        Ok(())
    }
}

/// `/path`, or `@name` in Linux's abstract namespace.
fn open(wanted: &OsStr) -> io::Result<(UnixDatagram, SocketAddr)> {
    let to = match wanted.as_bytes() {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        [b'/', ..] => SocketAddr::from_pathname(wanted)?,
        _ => {
            let why = "expected an absolute path or an abstract socket name (@NAME)";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
        }
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(SEND_TIMEOUT))?;
    Ok((socket, to))
}
