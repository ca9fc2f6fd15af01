//! The test suite for RFC 7208 of the SPF project, from Debian's pyspf, which `tests/rivals/unpack` fetches.
#![allow(clippy::unwrap_used, clippy::expect_used)]

use std::process::Command;

use futures::FutureExt;
use securanet_dns::{Kind, Value as Record};
use securanet_inspection::{
    Resolver, Temporary,
    spf::{Check, Client},
};
use serde_json::Value;

/// Prints the suite as JSON; its argument is the folder of the unpacked packages.
const CONVERT: &str = "
import gzip, json, sys
sys.path.insert(0, sys.argv[1] + '/usr/lib/python3/dist-packages')
import yaml
json.dump(list(yaml.safe_load_all(gzip.open(sys.argv[1] + '/usr/share/doc/python3-spf/rfc7208-tests.yml.gz'))), sys.stdout)
";

fn output_of(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output().expect(program);
    assert!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn scenarios() -> Vec<Value> {
    let folder = output_of(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/rivals/unpack"), &["spf"]);
    serde_json::from_str(&output_of("/usr/bin/python3", &["-c", CONVERT, folder.trim()])).unwrap()
}

/// The zone data of one scenario.
struct Zones<'a>(&'a Value);

impl Zones<'_> {
    fn entries(&self, name: &str) -> &[Value] {
        let found = self.0.as_object().unwrap().iter().find(|(other, _)| other.eq_ignore_ascii_case(name));
        found.map_or(&[], |(_, entries)| entries.as_array().unwrap())
    }

    fn find(&self, name: &str, kind: Kind, aliases_left: u8) -> Result<Vec<Record>, Temporary> {
        let entries = self.entries(name.trim_end_matches('.'));
        let of = |key: &str| entries.iter().filter_map(|entry| entry.get(key)).collect::<Vec<_>>();
        if let [alias] = of("CNAME")[..] {
            return self.find(text(alias), kind, aliases_left.checked_sub(1).ok_or(Temporary)?);
        }
        // Records of the obsolete type SPF stand for TXT records, unless the name has its own.
        let key = if kind == Kind::Txt && of("TXT").is_empty() {
            "SPF".to_owned()
        } else {
            format!("{kind:?}").to_uppercase()
        };
        let records: Vec<_> =
            of(&key).into_iter().filter(|data| *data != "NONE").map(|data| record(kind, data)).collect();
        if records.is_empty() && entries.iter().any(|entry| entry == "TIMEOUT") { Err(Temporary) } else { Ok(records) }
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

fn record(kind: Kind, data: &Value) -> Record {
    let host = |name| text(name).trim_end_matches('.').to_owned();
    match (kind, data) {
        (Kind::Txt, Value::Array(strings)) => Record::Text(strings.iter().map(text).collect::<String>().into()),
        (Kind::Txt, _) => Record::Text(text(data).into()),
        (Kind::Mx, _) => Record::Mx(0, host(&data[1])),
        (Kind::Ptr, _) => Record::Pointer(host(data)),
        _ => Record::Address(text(data).parse().unwrap()),
    }
}

impl Resolver for Zones<'_> {
    async fn lookup(&self, name: &str, kind: Kind) -> Result<Vec<Record>, Temporary> {
        self.find(name, kind, 8)
    }
}

async fn deviation(zones: &Zones<'_>, case: &Value) -> Option<String> {
    let helo = text(&case["helo"]);
    let (local, domain) = text(&case["mailfrom"]).rsplit_once('@').unwrap_or(("", helo));
    let mut check = Check::new(zones, Client { address: text(&case["host"]).parse().unwrap(), helo, local, domain });
    let outcome = check.run().await;
    let (verdict, explanation) =
        (outcome.verdict.name(), check.explain(&outcome).await.unwrap_or_else(|| "DEFAULT".into()));
    let is_allowed =
        case["result"] == verdict || case["result"].as_array().is_some_and(|all| all.contains(&verdict.into()));
    // The letter case of hexadecimal digits is free.
    let is_explained = case["explanation"].as_str().is_none_or(|expected| expected.eq_ignore_ascii_case(&explanation));
    (!is_allowed || !is_explained).then(|| format!("{verdict} ({explanation}) for {case}"))
}

#[test]
fn rfc_7208_all_cases_of_the_suite_pass() {
    let mut cases = Vec::new();
    for scenario in &scenarios() {
        for (name, case) in scenario["tests"].as_object().expect("tests") {
            let deviation = deviation(&Zones(&scenario["zonedata"]), case).now_or_never().expect("no lookup waits");
            cases.push(deviation.map(|deviation| format!("{name}: {deviation}")));
        }
    }
    let failed: Vec<_> = cases.iter().flatten().cloned().collect();
    assert!(cases.len() == 203 && failed.is_empty(), "{} cases; failed:\n{}", cases.len(), failed.join("\n"));
}
