//! The pods' network: a bridge in the test's own network namespace, and a namespace for each pod.

use std::{fs, net::Ipv4Addr, path::Path};

use crate::{real_ports::program, server::must};

/// The machine: DNS server, router, and the source address after source NAT.
pub const HOST: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 1);
/// An address for clients from outside (RFC 5737).
pub const EXTERNAL: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 7);

fn shell(script: &str) -> anyhow::Result<()> {
    must(program("sh", &["-ec", script]), "").map(drop)
}

/// The address of the load balancer with this number.
pub(super) fn load_balancer(number: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 78, 0, u8::try_from(number + 1).expect("few services"))
}

/// Sets up the test's namespaces. Names of network namespaces and podman's locks must not be shared with other tests.
pub(super) fn create(folder: &Path) -> anyhow::Result<()> {
    let resolver = folder.join("resolv.conf");
    fs::write(&resolver, format!("nameserver {HOST}\n"))?;
    // A bridge without an address of its own changes it with its ports.
    shell(&format!(
        "mount --bind '{}' /etc/resolv.conf; mkdir -p /run/netns; mount -t tmpfs tmpfs /run/netns; mount -t tmpfs tmpfs /dev/shm
         ip link set lo up; ip address add {EXTERNAL}/32 dev lo; ip address add {}/24 dev lo
         ip link add pods address 02:00:00:00:00:01 type bridge; ip address add {HOST}/16 dev pods; ip link set pods up",
        resolver.display(),
        load_balancer(0)
    ))
}

/// The network namespace of a pod, until it is dropped. Then its address no longer responds at all.
pub(super) struct Interface {
    name: String,
    is_isolated: bool,
}

impl Interface {
    pub(super) fn address(number: usize) -> Ipv4Addr {
        Ipv4Addr::from_bits(HOST.to_bits() + 1 + u32::from(u16::try_from(number).expect("fewer pods than addresses")))
    }

    pub(super) fn create(number: usize) -> anyhow::Result<Self> {
        let (name, address) = (format!("pod{number}"), Self::address(number));
        shell(&format!(
            "ip netns add {name}; ip link add {name} up master pods type veth peer name eth0 netns {name}
             printf '%s\n' 'link set lo up' 'link set eth0 up' 'address add {address}/16 dev eth0' 'route add default via {HOST}' |
                 ip -netns {name} -batch -"
        ))?;
        Ok(Self { name, is_isolated: false })
    }

    pub(super) fn namespace(&self) -> String {
        format!("/run/netns/{}", self.name)
    }

    pub(super) fn sysctl(&self, name: &str, value: &str) -> anyhow::Result<()> {
        anyhow::ensure!(name.starts_with("net."), "the pod runner supports only sysctls of the network namespace");
        must(program("nsenter", &[&format!("--net={}", self.namespace()), "sysctl", &format!("{name}={value}")]), "")
            .map(drop)
    }

    /// Isolated ports of a bridge do not reach each other.
    pub(super) fn isolate(&mut self, is_isolated: bool) -> anyhow::Result<()> {
        if std::mem::replace(&mut self.is_isolated, is_isolated) == is_isolated {
            return Ok(());
        }
        shell(&format!("bridge link set dev {} isolated {}", self.name, if is_isolated { "on" } else { "off" }))
    }
}

impl Drop for Interface {
    fn drop(&mut self) {
        shell(&format!("ip link delete {0}; ip netns delete {0}", self.name)).ok();
    }
}
