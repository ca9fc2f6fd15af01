//! Opens the listening sockets of a node: those for clients, other nodes, probes and the admin API.
//!
//! `[::]` means all addresses of the machine. On a kernel without IPv6 these are its IPv4 addresses, so one node file serves
//! machines with IPv4, IPv6 or both. Any other IPv6 address is an error there.

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener},
};

use socket2::{Domain, Socket, Type};

/// Length of the queue of connections that are not accepted yet.
const BACKLOG: i32 = 1024;

/// Opens a listener in the current runtime.
///
/// # Errors
/// The system's, if the address cannot be used.
pub fn listen(address: SocketAddr) -> io::Result<tokio::net::TcpListener> {
    tokio::net::TcpListener::from_std(listen_without_runtime(address)?)
}

/// Opens a listener that does not block, for a runtime that starts later.
///
/// # Errors
/// The system's, if the address cannot be used.
pub fn listen_without_runtime(address: SocketAddr) -> io::Result<TcpListener> {
    listen_with(address, |domain| Socket::new(domain, Type::STREAM, None))
}

fn listen_with(mut address: SocketAddr, create: impl Fn(Domain) -> io::Result<Socket>) -> io::Result<TcpListener> {
    let socket = match create(Domain::for_address(address)) {
        // A cause other than the address family, such as too many open files, must not leave IPv6 clients without service.
        Err(error) if address.ip() == Ipv6Addr::UNSPECIFIED && error.raw_os_error() == Some(NO_SUCH_FAMILY) => {
            tracing::info!(%address, "kernel has no IPv6, listening on IPv4");
            address.set_ip(Ipv4Addr::UNSPECIFIED.into());
            create(Domain::IPV4)?
        }
        created => created?,
    };
    // The setting stays, because such a machine may have a second listener on `0.0.0.0` with the same port.
    if address.ip() == Ipv6Addr::UNSPECIFIED && socket.only_v6().is_ok_and(|is_set| is_set) {
        tracing::warn!(%address, "listener accepts no IPv4 clients: set the sysctl net.ipv6.bindv6only to 0, or listen on 0.0.0.0");
    }
    // Connections of the previous process may be in TIME_WAIT.
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// Linux's `EAFNOSUPPORT`, for which [`io::ErrorKind`] has no variant.
const NO_SUCH_FAMILY: i32 = 97;

#[cfg(test)]
mod tests {
    use std::net::TcpStream;

    use super::*;

    /// Listens on a system that creates no IPv6 socket, and gives this error number.
    fn without_ipv6(address: &str, number: i32) -> io::Result<TcpListener> {
        listen_with(address.parse().unwrap(), |domain| match domain {
            Domain::IPV6 => Err(io::Error::from_raw_os_error(number)),
            _ => Socket::new(domain, Type::STREAM, None),
        })
    }

    #[test]
    fn all_addresses_on_a_kernel_without_ipv6_are_those_of_ipv4() {
        let listener = without_ipv6("[::]:0", NO_SUCH_FAMILY).unwrap();
        let bound = listener.local_addr().unwrap();
        assert_eq!(bound.ip(), Ipv4Addr::UNSPECIFIED);
        TcpStream::connect((Ipv4Addr::LOCALHOST, bound.port())).unwrap();
    }

    #[test]
    fn particular_address_or_another_cause_stays_an_error() {
        let too_many_open_files = 24;
        for (address, number) in [("[::1]:0", NO_SUCH_FAMILY), ("[::]:0", too_many_open_files)] {
            assert_eq!(without_ipv6(address, number).unwrap_err().raw_os_error(), Some(number), "{address}");
        }
    }
}
