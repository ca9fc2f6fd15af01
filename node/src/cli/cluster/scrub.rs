//! `securanet scrub`

use anyhow::bail;
use hyper::Method;
use serde_json::json;

use crate::{
    api::AdminApi,
    terminal::{say, text},
};

/// `securanet scrub`
pub(crate) async fn scrub(api: &AdminApi) -> anyhow::Result<()> {
    let report = api.json(Method::POST, "/v1/scrub", None).await?;
    say!(
        "{} blobs and {} references verified, {} findings",
        text(&report["blobs_verified"]),
        text(&report["references_verified"]),
        text(&report["findings"]),
    );
    for finding in report["first_findings"].as_array().into_iter().flatten() {
        say!("!! {}: {}", text(&finding["blob"]), text(&finding["problem"]));
    }
    if report["findings"] != json!(0) {
        bail!("the store is damaged: restore the listed messages from a backup, and check the disk");
    }
    Ok(())
}
