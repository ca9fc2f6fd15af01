//! Creates an installation's folder as a user does, and renders it with `kubectl kustomize`.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::Value;

use crate::server::must;

/// The shipped manifests and scripts.
pub const SHIPPED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/kubernetes");
/// The image of the current release.
pub const IMAGE: &str = "localhost/securanet:current";
/// The server's name.
pub const HOSTNAME: &str = "mail.test.example";

/// The folder of `kubectl`, `kubernetes-validate` and `python`.
pub fn tools() -> PathBuf {
    must(Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/rivals/kubernetes/validator")), "").unwrap().trim().into()
}

/// Runs `configure` with these further options.
pub fn configure(folder: &Path, options: &[&str]) -> anyhow::Result<()> {
    let mut configure = Command::new(Path::new(SHIPPED).join("configure"));
    configure.arg(folder).args(["--hostname", HOSTNAME, "--image", IMAGE]).args(options);
    must(configure, "").map(drop)
}

/// The objects of a kustomization. Their YAML is left in its `rendered.yaml`.
pub fn render(folder: &Path) -> anyhow::Result<Vec<Value>> {
    let (tools, file) = (tools(), folder.join("rendered.yaml"));
    let mut kubectl = Command::new(tools.join("kubectl"));
    kubectl.arg("kustomize").arg(folder).arg("--output").arg(&file);
    must(kubectl, "")?;
    let mut python = Command::new(tools.join("python"));
    python
        .args(["-c", "import json, sys, yaml; print(json.dumps(list(yaml.safe_load_all(open(sys.argv[1])))))"])
        .arg(file);
    Ok(serde_json::from_str(&must(python, "")?)?)
}

/// The items of a list; none if the field is missing.
pub fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// A text; empty if the field is missing.
pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Whether the labels contain all pairs of a selector.
pub fn selects(selector: &Value, labels: &Value) -> bool {
    selector.as_object().is_some_and(|pairs| pairs.iter().all(|(key, value)| labels[key] == *value))
}
