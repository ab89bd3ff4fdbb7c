//! The socket between `hold` and its watchdog, with one message in JSON on each line.
//!
//! Neither process may wait for the other, which can be stopped. So sending never blocks. Both directions ask the kernel first,
//! because a runtime learns late of what has happened during a pause.
//!
//! The socket is the standard input of the watchdog. The real standard input, which the command needs, passes through it.

use std::{
    cell::RefCell,
    io::{self, ErrorKind, IoSlice, IoSliceMut, Read as _, Write as _},
    marker::PhantomData,
    mem::MaybeUninit,
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::net::UnixStream,
    },
    task::Poll,
};

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use serde::{Serialize, de::DeserializeOwned};
use tokio::io::{Interest, unix::AsyncFd};

pub(super) struct Channel<Sent, Received> {
    socket: AsyncFd<UnixStream>,
    unsent: RefCell<Vec<u8>>,
    unread: RefCell<Vec<u8>>,
    messages: PhantomData<(Sent, Received)>,
}

impl<Sent: Serialize, Received: DeserializeOwned> Channel<Sent, Received> {
    /// Returns the end of `hold`, and the standard input for the watchdog.
    pub(super) fn open() -> io::Result<(Self, OwnedFd)> {
        let (own, other) = UnixStream::pair()?;
        let stdin = io::stdin();
        let descriptors = [stdin.as_fd()];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&descriptors));
        sendmsg(
            &own,
            &[IoSlice::new(&[0])],
            &mut control,
            SendFlags::empty(),
        )?;
        Ok((Self::new(own)?, other.into()))
    }

    /// Returns the end of the watchdog, and the standard input for the command.
    pub(super) fn accept() -> io::Result<(Self, OwnedFd)> {
        let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let mut byte = [0];
        let data = &mut [IoSliceMut::new(&mut byte)];
        recvmsg(&socket, data, &mut control, RecvFlags::empty())?;
        let stdin = control.drain().find_map(|message| match message {
            RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
            _ => None,
        });
        let stdin = stdin.ok_or_else(|| io::Error::other("no standard input has arrived"))?;
        // Unlike the original, a copy is closed when a child executes its program.
        Ok((Self::new(socket)?, stdin.try_clone()?))
    }

    #[expect(
        deprecated,
        reason = "the replacement is unsafe, for types whose descriptor may change; that of a socket cannot"
    )]
    fn new(socket: UnixStream) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        Ok(Self {
            socket: AsyncFd::new(socket)?,
            unsent: RefCell::default(),
            unread: RefCell::default(),
            messages: PhantomData,
        })
    }

    /// Sends `message` now. If the socket is full, [`recv`](Self::recv) sends the rest later.
    pub(super) fn send(&self, message: &Sent) {
        let line = serde_json::to_string(message).expect("the messages are plain data") + "\n";
        self.unsent.borrow_mut().extend(line.as_bytes());
        self.flush();
    }

    /// Returns the next message if it has arrived, and `None` once the other process has ended.
    pub(super) fn try_recv(&self) -> Poll<Option<Received>> {
        let mut unread = self.unread.borrow_mut();
        let read = self.socket.get_ref().read_to_end(&mut unread);
        match memchr::memchr(b'\n', &unread) {
            Some(end) => Poll::Ready(serde_json::from_slice(unread.drain(..=end).as_slice()).ok()),
            None if read.is_err_and(|error| error.kind() == ErrorKind::WouldBlock) => Poll::Pending,
            None => Poll::Ready(None),
        }
    }

    /// Waits for the next message. Returns `None` once the other process has ended. This is cancel safe.
    pub(super) async fn recv(&self) -> Option<Received> {
        loop {
            self.flush();
            if let Poll::Ready(message) = self.try_recv() {
                return message;
            }
            let interest = match self.unsent.borrow().is_empty() {
                true => Interest::READABLE,
                false => Interest::READABLE | Interest::WRITABLE,
            };
            self.socket.ready(interest).await.ok()?.clear_ready();
        }
    }

    fn flush(&self) {
        let mut unsent = self.unsent.borrow_mut();
        while !unsent.is_empty() {
            let count = match self.socket.get_ref().write(&unsent) {
                Ok(count) => count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                // The other process has ended, as the next read shows.
                Err(_) => unsent.len(),
            };
            unsent.drain(..count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_full_socket_blocks_no_sender_and_loses_no_message() {
        let (first, second) = UnixStream::pair().unwrap();
        let [sender, receiver] = [first, second].map(|it| Channel::<u32, u32>::new(it).unwrap());
        (0..5_000).for_each(|number| sender.send(&number));
        let receives = async {
            for number in 0..5_000 {
                assert_eq!(receiver.recv().await, Some(number));
            }
            drop(receiver);
        };
        assert_eq!(tokio::join!(sender.recv(), receives).0, None);
    }
}
