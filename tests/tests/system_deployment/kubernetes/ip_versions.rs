//! The addresses in the node files of the manifests work with IPv4, with IPv6, and on a kernel without IPv6.
//!
//! The Kubernetes of the tests has only IPv4, so one process with both files runs in a network namespace.

use std::{
    env,
    fs::{self, File},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream},
    path::Path,
};

use anyhow::{Context, ensure};
use securanet_tests::{
    dialogue::Dialogue,
    kubernetes::manifests::{SHIPPED, list, text},
    real_ports::{obstacle, open_loopback, program, run_again, succeeds, wait},
    restart,
    server::{binary, make_certificate, must},
    skip,
};
use serde_json::{Value, json};

/// Set in the process that runs in the namespaces: the directory of the test.
const INSIDE: &str = "SECURANET_IP_VERSIONS_TEST";
const WITHOUT_IPV6: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/python/without_ipv6.py");
const IPV4: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const IPV6: IpAddr = IpAddr::V6(Ipv6Addr::LOCALHOST);

#[test]
fn node_files_listen_on_the_ip_versions_that_the_kernel_has() {
    if let Some(directory) = env::var_os(INSIDE) {
        let directory = Path::new(&directory);
        return restart::run_body(|| {
            open_loopback().unwrap();
            serve(&directory.join("both"), &["env"], &[IPV6, IPV4]).unwrap();
            serve(&directory.join("without"), &["python3", WITHOUT_IPV6], &[IPV4]).unwrap();
        });
    }
    if let Some(reason) = obstacle(&["ip", "curl", "python3"]) {
        return skip::report(&reason);
    }
    if !Path::new("/proc/net/if_inet6").exists() {
        return skip::report("the kernel has no IPv6");
    }
    run_again(INSIDE, tempfile::tempdir().unwrap().path()).unwrap();
}

/// Writes the stores' file with the gateways' listeners, and their secrets; returns its content.
fn write_node_file(folder: &Path) -> anyhow::Result<Value> {
    let read = |role: &str| {
        let content = fs::read_to_string(format!("{SHIPPED}/base/shared/{role}.toml"))?;
        anyhow::Ok(toml::from_str::<Value>(&content.replace("= \"/", "= \""))?)
    };
    let mut file = read("store")?;
    file["roles"] = json!(["store", "gateway"]);
    file["listener"] = read("gateway")?["listener"].take();
    file["certificate"] = json!([{ "name": "public", "certificate_file": "certificate.pem", "key_file": "key.pem" }]);
    for role in ["store", "gateway"] {
        fs::create_dir_all(folder.join("secrets").join(role))?;
        let secret = must(program("openssl", &["rand", "-hex", "32"]), "")?;
        fs::write(folder.join("secrets").join(role).join("secret"), secret)?;
    }
    make_certificate(folder)?;
    fs::write(folder.join("node.toml"), toml::to_string(&file)?)?;
    Ok(file)
}

/// Runs a node after the words of `wrapper`. It creates a cluster at the first of the addresses, and must respond at all.
fn serve(folder: &Path, wrapper: &[&str], addresses: &[IpAddr]) -> anyhow::Result<()> {
    let file = write_node_file(folder)?;
    let port = |table: &Value| anyhow::Ok(text(&table["address"]).parse::<SocketAddr>()?.port());
    let own = SocketAddr::new(addresses[0], port(&file["cluster"])?).to_string();
    let log = File::create(folder.join("log"))?;
    let mut run = program(wrapper[0], &wrapper[1..]);
    run.arg(binary()).arg("run").current_dir(folder).stdout(log.try_clone()?).stderr(log);
    run.env("SECURANET_NODE", "store-0").env("SECURANET_BOOTSTRAP_UNTIL", "2999-01-01T00:00:00Z");
    let mut node = run.env("SECURANET_ADVERTISE", &own).env("SECURANET_INITIAL_STORES", &own).spawn()?;
    for address in addresses {
        let probe = format!("http://{}/readyz", SocketAddr::new(*address, port(&file["probes"])?));
        let ready = wait("the node is ready", || {
            ensure!(node.try_wait()?.is_none(), "the node has ended");
            Ok(succeeds(program("curl", &["--silent", "--fail", "--noproxy", "*", &probe])))
        });
        ready.with_context(|| fs::read_to_string(folder.join("log")).unwrap_or_default())?;
        for table in list(&file["listener"]).chain([&file["cluster"]]) {
            TcpStream::connect((*address, port(table)?)).with_context(|| format!("{address}: {table}"))?;
        }
        Dialogue::smtp(SocketAddr::new(*address, port(&file["listener"][0])?), "EHLO")?;
    }
    let has_ipv6 = TcpStream::connect((IPV6, port(&file["probes"])?)).is_ok();
    ensure!(has_ipv6 == addresses.contains(&IPV6), "the wrapper has no effect");
    node.kill()?;
    Ok(node.wait().map(drop)?)
}
