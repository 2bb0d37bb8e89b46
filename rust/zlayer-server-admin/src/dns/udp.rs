//! A UDP socket that sends each answer from the address that the query was sent to. On a wildcard
//! address, the kernel would otherwise choose the source by the route, and clients discard answers
//! from another address.

// No safe wrapper among the dependencies has `IP_PKTINFO`. Each block states why it is sound.
#![allow(unsafe_code)]

use std::io::{self, IoSlice};
use std::mem::{MaybeUninit, offset_of};
use std::net::SocketAddr;
use std::os::fd::AsRawFd;

use socket2::{MaybeUninitSlice, MsgHdr, MsgHdrMut, SockAddr, SockRef};
use tokio::io::Interest;
use tokio::net::UdpSocket;

/// Bytes of the header of a control message. On Linux the data follows it without padding.
const HEADER_BYTES: usize = size_of::<libc::cmsghdr>();

/// Buffer size for the packet-info control message. The IPv6 message is the larger of the two.
const CONTROL_BYTES: usize = HEADER_BYTES + size_of::<libc::in6_pktinfo>().next_multiple_of(8);

/// Where a datagram came from, and which address it was sent to.
pub(super) struct ReturnPath {
    pub(super) source: SocketAddr,
    /// The kernel's control message with the destination address. Passing it to `sendmsg` sets the
    /// answer's source.
    control: [u8; CONTROL_BYTES],
    control_bytes: usize,
}

/// Bind a non-blocking socket that reports the destination address of each datagram.
pub(super) fn bind(address: SocketAddr) -> io::Result<std::net::UdpSocket> {
    let socket = std::net::UdpSocket::bind(address)?;
    socket.set_nonblocking(true)?;
    // The option of IPv6 covers IPv4 clients of `[::]`, too.
    let (level, name) = match address {
        SocketAddr::V4(_) => (libc::IPPROTO_IP, libc::IP_PKTINFO),
        SocketAddr::V6(_) => (libc::IPPROTO_IPV6, libc::IPV6_RECVPKTINFO),
    };
    let (on, size): (libc::c_int, _) = (1, size_of::<libc::c_int>() as libc::socklen_t);
    // SAFETY: the kernel reads `size` bytes, which `on` has.
    match unsafe { libc::setsockopt(socket.as_raw_fd(), level, name, (&raw const on).cast(), size) }
    {
        0 => Ok(socket),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Receive a datagram, and return its length.
pub(super) async fn receive(
    socket: &UdpSocket,
    data: &mut [u8],
) -> io::Result<(usize, ReturnPath)> {
    let receive = || {
        let mut control = [0; CONTROL_BYTES];
        // Use the larger kind of address, which has space for either.
        let mut source = SockAddr::from(SocketAddr::from(([0_u16; 8], 0)));
        // SAFETY: only the kernel writes to the two buffers, and it writes initialised bytes.
        let (mut buffers, control_buffer) =
            unsafe { ([MaybeUninitSlice::new(uninit(data))], uninit(&mut control)) };
        let mut message = MsgHdrMut::new()
            .with_addr(&mut source)
            .with_buffers(&mut buffers)
            .with_control(control_buffer);
        let length = SockRef::from(socket).recvmsg(&mut message, 0)?;
        let control_bytes = message.control_len();
        let source = source.as_socket().ok_or(io::ErrorKind::InvalidData)?;
        // Clear the interface index, so that the answer follows the routing table. The return route
        // may use another interface.
        let interface = HEADER_BYTES
            + match source {
                SocketAddr::V4(_) => offset_of!(libc::in_pktinfo, ipi_ifindex),
                SocketAddr::V6(_) => offset_of!(libc::in6_pktinfo, ipi6_ifindex),
            };
        control[interface..][..size_of::<libc::c_int>()].fill(0);
        Ok((length, ReturnPath { source, control, control_bytes }))
    };
    socket.async_io(Interest::READABLE, receive).await
}

/// Send an answer.
pub(super) async fn send(socket: &UdpSocket, data: &[u8], path: &ReturnPath) -> io::Result<usize> {
    let send = || {
        let to = SockAddr::from(path.source);
        let buffers = [IoSlice::new(data)];
        let message = MsgHdr::new().with_addr(&to).with_buffers(&buffers);
        SockRef::from(socket).sendmsg(&message.with_control(&path.control[..path.control_bytes]), 0)
    };
    socket.async_io(Interest::WRITABLE, send).await
}

/// # Safety
/// Nothing uninitialised may be written to the result.
unsafe fn uninit(bytes: &mut [u8]) -> &mut [MaybeUninit<u8>] {
    // SAFETY: both types have the same layout.
    unsafe { &mut *(std::ptr::from_mut(bytes) as *mut [MaybeUninit<u8>]) }
}
