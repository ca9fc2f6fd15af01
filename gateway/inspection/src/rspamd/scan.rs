//! What rspamd's reply to a scan means. No I/O.
//!
//! Its action holds if one of its rules has set it; otherwise our policies judge the score. Only some rules leave a mark
//! in the reply. The others are recognised by an action that an ordinary message with that score would not get.

use std::collections::BTreeMap;

use securanet_gateway::{
    mail::inspection::{Finding, Rule, one_line},
    model::screening::Action,
};
use serde::Deserialize;

use crate::filter::link::Failure;

/// The scores from which rspamd, as it is shipped, adds a header field and rejects.
const JUNK_SCORE: f64 = 6.0;
const REJECT_SCORE: f64 = 15.0;
/// A scan that its rules end without any symbol takes milliseconds; one that waited for redis takes `task_timeout`.
const EMPTY_SCAN_SECONDS_MAX: f64 = 2.0;
/// The results of its own checks of the sender. The gateway adds points for ours, so these must not count again.
const AUTHENTICATION_SYMBOLS: [&str; 27] = [
    "ARC_ALLOW",
    "ARC_DNSFAIL",
    "ARC_INVALID",
    "ARC_NA",
    "ARC_REJECT",
    "DKIM_TRACE",
    "DMARC_BAD_POLICY",
    "DMARC_DNSFAIL",
    "DMARC_NA",
    "DMARC_POLICY_ALLOW",
    "DMARC_POLICY_ALLOW_WITH_FAILURES",
    "DMARC_POLICY_QUARANTINE",
    "DMARC_POLICY_REJECT",
    "DMARC_POLICY_SOFTFAIL",
    "R_DKIM_ALLOW",
    "R_DKIM_NA",
    "R_DKIM_PERMFAIL",
    "R_DKIM_REJECT",
    "R_DKIM_TEMPFAIL",
    "R_SPF_ALLOW",
    "R_SPF_DNSFAIL",
    "R_SPF_FAIL",
    "R_SPF_NA",
    "R_SPF_NEUTRAL",
    "R_SPF_PERMFAIL",
    "R_SPF_PLUSALL",
    "R_SPF_SOFTFAIL",
];
/// The starts of symbols about the client's address, name and HELO. They would give a stand-in for the client 10 points.
const CLIENT_PREFIXES: [&str; 4] = ["HFILTER_HELO_", "HFILTER_HOSTNAME_", "RDNS_", "VIOLATED_DIRECT_SPF"];
const FORCING_PREFIX: &str = "FORCE_ACTION_";

/// The reply to `/checkv2`.
#[derive(Deserialize)]
pub(crate) struct Scan {
    pub(super) action: String,
    pub(super) score: f64,
    /// Missing if the scan was skipped.
    #[serde(default)]
    symbols: BTreeMap<String, Symbol>,
    /// A rule has ended the scan at once: `want_spam`, or the test text.
    #[serde(default)]
    is_skipped: bool,
    /// The module that has set the action; only newer versions name it.
    passthrough_module: Option<String>,
    #[serde(default)]
    messages: Messages,
    #[serde(default)]
    milter: MilterActions,
    /// The duration of the scan in seconds.
    time_real: Option<f64>,
    #[serde(skip)]
    is_client_unknown: bool,
}

#[derive(Deserialize)]
struct Symbol {
    /// Only for the log and for [`AUTHENTICATION_SYMBOLS`]: the total does not depend on it.
    #[serde(default)]
    score: f64,
}

#[derive(Deserialize, Default)]
struct Messages {
    /// The text of the rule that has set the action.
    smtp_message: Option<String>,
}

#[derive(Deserialize, Default)]
struct MilterActions {
    /// `quarantine` or `discard` in place of a rejection.
    reject: Option<String>,
}

impl Scan {
    pub(crate) fn parse(body: &[u8]) -> Result<Self, Failure> {
        serde_json::from_slice(body).map_err(|error| Failure::invalid(&one_line(&error.to_string())))
    }

    /// `is_unknown`: rspamd got a stand-in for the client.
    pub(super) fn with_unknown_client(self, is_unknown: bool) -> Self {
        Self { is_client_unknown: is_unknown, ..self }
    }

    /// Ours for its action. Any name that an administrator has defined holds the message.
    pub(super) fn requested(&self) -> Action {
        match self.action.as_str() {
            "no action" | "greylist" => Action::Deliver,
            "add header" | "rewrite subject" => Action::Junk,
            "soft reject" => Action::Defer,
            "reject" if self.milter.reject.is_none() => Action::Reject,
            _ => Action::Quarantine,
        }
    }

    /// Whether only rspamd's thresholds can tell if a rule has set the action.
    pub(super) fn is_unusual(&self) -> bool {
        let as_shipped = match self.score {
            score if score >= REJECT_SCORE => Action::Reject,
            score if score >= JUNK_SCORE => Action::Junk,
            _ => Action::Deliver,
        };
        !self.has_mark_of_rule() && self.requested() != as_shipped
    }

    /// `usual`: the action for an ordinary message with this score, if it is known.
    ///
    /// # Errors
    /// If the scan did not finish, unless the message is spam already.
    pub(crate) fn finding(&self, name: &str, usual: Option<Action>) -> Result<Finding, Failure> {
        let score = self.own_score();
        let requested = self.requested();
        let is_spam = score >= JUNK_SCORE;
        let is_unfinished = self.is_unfinished();
        match is_unfinished {
            true if self.symbols.is_empty() => return Err(Failure::Filter("the scan did not finish".to_owned())),
            true if !is_spam => return Err(Failure::Message("the scan did not finish".to_owned())),
            _ => {}
        }
        if is_unfinished || !(self.has_mark_of_rule() || self.is_unusual() && usual != Some(requested)) {
            #[allow(clippy::cast_possible_truncation, reason = "it is clamped")]
            let rule = Rule::Score((score * 100.0).round().clamp(-1e6, 1e6) as i32);
            let state = if is_unfinished { "unfinished, " } else { "" };
            let result = format!("{state}score {score:.1} ({})", self.deciding_symbols(false));
            return Ok(Finding { is_abuse: is_spam, ..Finding::new(name, &result, rule) });
        }
        let result = format!("{} by a rule, score {score:.1} ({})", self.action, self.deciding_symbols(true));
        let is_abuse = matches!(requested, Action::Junk | Action::Reject) || requested != Action::Deliver && is_spam;
        let finding = Finding::new(name, &result, Rule::Fixed(requested, Rule::OF_SPAM_FILTER));
        Ok(Finding { is_abuse, reply: self.reply(requested), ..finding })
    }

    /// The symbols with points, the largest first. A rule may depend on those without points too.
    pub(super) fn deciding_symbols(&self, is_by_rule: bool) -> String {
        let counts =
            |(name, symbol): &(&String, &Symbol)| (is_by_rule || symbol.score != 0.0) && !self.is_subtracted(name);
        let weight = |(name, symbol): &(&String, &Symbol)| match name.starts_with(FORCING_PREFIX) {
            true => f64::INFINITY,
            false => symbol.score.abs(),
        };
        let mut symbols: Vec<_> = self.symbols.iter().filter(counts).collect();
        symbols.sort_by(|first, second| weight(second).total_cmp(&weight(first)));
        let texts = symbols.iter().take(20).map(|(name, symbol)| format!("{}={:.1}", one_line(name), symbol.score));
        texts.collect::<Vec<_>>().join(" ")
    }

    /// The score without its results of SPF, DKIM, DMARC and ARC, and those about an unknown client.
    fn own_score(&self) -> f64 {
        let subtracted = self.symbols.iter().filter(|(name, _)| self.is_subtracted(name));
        subtracted.fold(self.score, |score, (_, symbol)| score - symbol.score)
    }

    fn is_subtracted(&self, symbol: &str) -> bool {
        AUTHENTICATION_SYMBOLS.contains(&symbol)
            || self.is_client_unknown && CLIENT_PREFIXES.iter().any(|prefix| symbol.starts_with(prefix))
    }

    fn has_mark_of_rule(&self) -> bool {
        matches!(self.requested(), Action::Defer | Action::Quarantine)
            || self.is_skipped
            || self.passthrough_module.is_some()
            || self.messages.smtp_message.is_some()
            || self.symbols.keys().any(|name| name.starts_with(FORCING_PREFIX))
    }

    fn is_unfinished(&self) -> bool {
        let text = self.messages.smtp_message.as_deref();
        // With `soft_reject_on_timeout`.
        let has_timed_out = self.requested() == Action::Defer
            && matches!(text, Some("timeout processing message" | "timeout post-processing message"));
        let is_empty = self.symbols.is_empty() && !self.has_mark_of_rule();
        has_timed_out || is_empty && self.time_real.is_none_or(|seconds| seconds > EMPTY_SCAN_SECONDS_MAX)
    }

    fn reply(&self, action: Action) -> Option<(u16, (u16, u16), String)> {
        let printable = |text: &str| one_line(text).replace(|c: char| !c.is_ascii(), "?");
        let text = self.messages.smtp_message.as_deref().map(printable).filter(|text| !text.is_empty());
        match action {
            Action::Reject => Some((550, (7, 1), text.unwrap_or_else(|| "Message rejected as spam".to_owned()))),
            Action::Defer => text.map(|text| (451, (7, 1), text)),
            Action::Deliver | Action::Mark | Action::Junk | Action::Quarantine => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOME: &str = r#""symbols":{"A":{"score":1}}"#;
    const TIMEOUT: &str = r#""messages":{"smtp_message":"timeout processing message"}"#;

    fn scan(action: &str, score: &str, rest: &str) -> Result<Scan, Failure> {
        Scan::parse(format!(r#"{{"action":"{action}","score":{score},{rest}}}"#).as_bytes())
    }

    #[test]
    fn action_holds_only_if_a_rule_has_set_it() {
        let with = |more: &str| format!("{SOME},{more}");
        for (action, score, rest, usual, expected) in [
            ("no action", "-1.5", SOME, None, "Score(-150)"),
            ("greylist", "5", SOME, None, "Score(500)"),
            ("add header", "6.2", SOME, None, "Score(620)"),
            ("reject", "1e300", SOME, None, "Score(1000000)"),
            // Its administrator has other thresholds for all mail, or only for this message.
            ("add header", "20", SOME, Some(Action::Junk), "Score(2000)"),
            ("add header", "20", SOME, Some(Action::Reject), "Fixed(Junk"),
            ("no action", "8", SOME, Some(Action::Junk), "Fixed(Deliver"),
            ("reject", "0", SOME, None, "Fixed(Reject"),
            ("no action", "3", r#""symbols":{"FORCE_ACTION_A":{}}"#, None, "Fixed(Deliver"),
            ("no action", "0", r#""is_skipped":true"#, None, "Fixed(Deliver"),
            ("reject", "15", &with(r#""messages":{"smtp_message":"Matched map: A"}"#), None, "Fixed(Reject"),
            ("reject", "15", &with(r#""passthrough_module":"multimap""#), None, "Fixed(Reject"),
            ("reject", "15", &with(r#""milter":{"reject":"quarantine"}"#), None, "Fixed(Quarantine"),
            ("quarantine", "0", SOME, None, "Fixed(Quarantine"),
            ("discard", "0", r#""symbols":{}"#, None, "Fixed(Quarantine"),
            ("own action", "0", SOME, None, "Fixed(Quarantine"),
            ("soft reject", "0", r#""symbols":{}"#, None, "Fixed(Defer"),
            ("no action", "0", r#""symbols":{},"time_real":0.01"#, None, "Score(0)"),
            ("no action", "0", r#""symbols":{},"time_real":8.0"#, None, "Filter"),
            ("no action", "0", r#""symbols":{}"#, None, "Filter"),
            ("soft reject", "0", TIMEOUT, None, "Filter"),
            ("soft reject", "1", &with(TIMEOUT), None, "Message"),
            ("soft reject", "9", &with(TIMEOUT), None, "Score(900)"),
            ("no action", "null", SOME, None, "Filter"),
        ] {
            let found = scan(action, score, rest).and_then(|scan| scan.finding("r", usual)).map(|one| one.rule);
            assert!(format!("{found:?}").contains(expected), "{action} {score} {rest}: {found:?}");
        }
        assert!(Scan::parse(&b"[".repeat(100_000)).is_err());
    }

    #[test]
    fn result_names_the_largest_scores_first_and_counts_authentication_once() {
        let symbols = r#""symbols":{"A":{"score":1},"B":{"score":0},"R_SPF_FAIL":{"score":3},"Z":{"score":-2}}"#;
        let finding = scan("no action", "2", symbols).unwrap().finding("r", None).unwrap();
        assert_eq!((finding.result.as_str(), finding.rule), ("score -1.0 (Z=-2.0 A=1.0)", Rule::Score(-100)));
    }

    #[test]
    fn stand_in_for_an_unknown_client_gets_no_points() {
        let symbols = r#""symbols":{"A":{"score":1},"HFILTER_HELO_5":{"score":3},"VIOLATED_DIRECT_SPF":{"score":3.5}}"#;
        for (is_unknown, expected) in [(false, 750), (true, 100)] {
            let scan = scan("add header", "7.5", symbols).unwrap().with_unknown_client(is_unknown);
            assert_eq!(scan.finding("r", None).unwrap().rule, Rule::Score(expected));
        }
    }
}
