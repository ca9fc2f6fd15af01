//! Services: endpoints that follow the pods with a delay, the DNS names of headless Services, and load balancers.
//!
//! A load balancer does not retry: if its endpoint refuses a connection, the client's is closed.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io::{self, Write},
    net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket},
    sync::{Arc, Mutex},
    thread,
    time::{Duration, Instant},
};

use socket2::{Domain, Socket, Type};

use super::{
    HOST, Pod, Runner,
    manifests::{Object, list},
    network, port_number,
};
use crate::mock_dns;

/// Time until a change of a pod reaches DNS and load balancers.
const DELAY: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Services {
    /// Names outside the clusters.
    pub(super) names: Mutex<BTreeMap<String, Ipv4Addr>>,
    /// Cluster and name of the Services that have an address.
    numbered: Mutex<Vec<(String, String)>>,
    listening: Mutex<BTreeSet<SocketAddr>>,
    published: Mutex<Endpoints>,
    pending: Mutex<VecDeque<(Instant, Endpoints)>>,
}

#[derive(Clone, Default, PartialEq)]
struct Endpoints {
    names: BTreeMap<String, Ipv4Addr>,
    routes: BTreeMap<SocketAddr, Route>,
}

#[derive(Clone, PartialEq)]
struct Route {
    targets: Vec<SocketAddr>,
    preserves_source: bool,
    sends_proxy_header: bool,
}

impl Services {
    pub(super) fn address(&self, cluster: &str, service: &str) -> Ipv4Addr {
        let (mut numbered, key) = (self.numbered.lock().unwrap(), (cluster.to_owned(), service.to_owned()));
        let number = numbered.iter().position(|known| *known == key).unwrap_or(numbered.len());
        if number == numbered.len() {
            numbered.push(key);
        }
        network::load_balancer(number)
    }

    /// Whether all changes have been published.
    pub(super) fn is_current(&self, runner: &Runner) -> bool {
        let current = self.endpoints(runner);
        *self.published.lock().unwrap() == current
    }

    pub(super) fn update(&self, runner: &Arc<Runner>) -> anyhow::Result<()> {
        let current = self.endpoints(runner);
        for &address in current.routes.keys().filter(|address| self.listening.lock().unwrap().insert(**address)) {
            let listener = TcpListener::bind(address)?;
            runner.spawn(move |runner| runner.services.balance(&listener, address));
        }
        let mut pending = self.pending.lock().unwrap();
        pending.push_back((Instant::now(), current));
        while let Some((_, due)) = pending.pop_front_if(|(since, _)| since.elapsed() >= DELAY) {
            *self.published.lock().unwrap() = due;
        }
        Ok(())
    }

    fn endpoints(&self, runner: &Runner) -> Endpoints {
        let mut endpoints = Endpoints::default();
        for service in runner.objects("Service") {
            let (mut pods, spec) = (runner.pods(""), service.spec());
            pods.retain(|pod| {
                pod.is_selected(&service, &spec["selector"])
                    && (pod.is_ready() || spec["publishNotReadyAddresses"] == true)
            });
            if spec["clusterIP"] == "None" {
                let named = pods.iter().filter(|pod| pod.owner.spec()["serviceName"] == service.name());
                endpoints.names.extend(
                    named.map(|pod| (format!("{}.{}.{}", pod.name, service.name(), service.domain()), pod.address)),
                );
            } else {
                endpoints.routes.extend(self.routes(&service, &pods));
            }
        }
        endpoints
    }

    fn routes(&self, service: &Object, pods: &[Arc<Pod>]) -> Vec<(SocketAddr, Route)> {
        let routes = list(&service.spec()["ports"]).filter_map(|port| {
            let target =
                |pod: &Arc<Pod>| Some((pod.address, port_number(pod.container(), &port["targetPort"])?).into());
            let route = Route {
                targets: pods.iter().filter_map(target).collect(),
                preserves_source: service.spec()["externalTrafficPolicy"] == "Local",
                sends_proxy_header: service.value["metadata"]["annotations"]["test/proxy-protocol"] == "true",
            };
            Some((
                (self.address(&service.cluster, service.name()), u16::try_from(port["port"].as_u64()?).ok()?).into(),
                route,
            ))
        });
        routes.collect()
    }

    fn balance(&self, listener: &TcpListener, address: SocketAddr) -> anyhow::Result<()> {
        for (turn, client) in listener.incoming().enumerate() {
            let (client, route) = (client?, self.published.lock().unwrap().routes.get(&address).cloned());
            if let Some(route) = route.filter(|route| !route.targets.is_empty()) {
                thread::spawn(move || route.pass(&client, turn));
            }
        }
        Ok(())
    }
}

impl Route {
    fn pass(&self, client: &TcpStream, turn: usize) -> io::Result<()> {
        let (from, to) = (client.peer_addr()?, client.local_addr()?);
        let source = if self.preserves_source && !self.sends_proxy_header { from.ip() } else { HOST.into() };
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket.bind(&SocketAddr::new(source, 0).into())?;
        socket.connect_timeout(&self.targets[turn % self.targets.len()].into(), DELAY)?;
        let mut server = TcpStream::from(socket);
        if self.sends_proxy_header {
            server.write_all(
                format!("PROXY TCP4 {} {} {} {}\r\n", from.ip(), to.ip(), from.port(), to.port()).as_bytes(),
            )?;
        }
        let copy = |mut from: &TcpStream, mut to: &TcpStream| {
            let copied = to.set_nodelay(true).and_then(|()| io::copy(&mut from, &mut to));
            to.shutdown(if copied.is_ok() { Shutdown::Write } else { Shutdown::Both })
        };
        thread::scope(|scope| {
            scope.spawn(|| copy(client, &server));
            copy(&server, client)
        })
    }
}

/// `kubectl port-forward`; returns the address on loopback.
pub fn forward(to: SocketAddr) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let (address, route) =
        (listener.local_addr()?, Route { targets: vec![to], preserves_source: false, sends_proxy_header: false });
    thread::spawn(move || listener.incoming().flatten().for_each(|client| drop(route.pass(&client, 0))));
    Ok(address)
}

pub(super) fn serve_dns(runner: &Arc<Runner>) -> anyhow::Result<()> {
    let socket = UdpSocket::bind((HOST, 53))?;
    runner.spawn(move |runner| {
        let (mut query, Services { names, published, .. }) = ([0; 512], &runner.services);
        let find = |name: &str| published.lock().unwrap().names.get(name).or(names.lock().unwrap().get(name)).copied();
        loop {
            let (size, client) = socket.recv_from(&mut query)?;
            // The pod may be gone.
            socket.send_to(&mock_dns::response(&query[..size], find), client).ok();
        }
    });
    Ok(())
}
