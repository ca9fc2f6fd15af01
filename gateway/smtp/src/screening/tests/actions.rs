//! The action for one copy, by finding and policy: the tables *Actions* of the manual's pages on authentication and filters.

use securanet_gateway::model::{
    policy::filter::*,
    screening::Action::{Defer, Deliver, Junk, Mark, Quarantine, Reject},
};

use super::*;
use crate::screening::judge::accepts_spam;

/// The action if all recipients have the same policies, and that if another recipient accepts the message.
fn actions(ruling: &Ruling) -> [Action; 2] {
    let otherwise = ruling.otherwise.as_ref().map_or(Deliver, |verdict| verdict.action);
    [ruling.rejection.as_ref().map_or(otherwise, |verdict| verdict.action), otherwise]
}

fn ruling(settings: &Settings, report: &Report) -> Ruling {
    Judge { settings, report, is_submitted: false }.ruling(Scopes::default(), false, || 0)
}

async fn settings(policies: &[(&Policy, &str)]) -> Arc<Settings> {
    let site = Site::new();
    for (policy, value) in policies {
        site.store.set_policy(policy.key, value);
    }
    site.protection.settings().await
}

#[test]
fn default_action_depends_on_finding_and_kind_of_recipient() {
    // The actions: alone, beside a recipient that accepts the message, for `postmaster`, and if it is submitted.
    for (rule, expected) in [
        (Rule::Authentication(&DMARC_REJECT), [Reject, Junk, Junk, Reject]),
        (Rule::Authentication(&DMARC_FAIL), [Junk, Junk, Junk, Deliver]),
        (Rule::Authentication(&FORGED_OWN_DOMAIN), [Junk, Junk, Junk, Deliver]),
        (Rule::Authentication(&INVALID_FROM), [Junk, Junk, Junk, Deliver]),
        (Rule::Authentication(&LARGE_HEADER), [Junk, Junk, Junk, Deliver]),
        (Rule::Authentication(&DNS_ERROR), [Deliver; 4]),
        (Rule::Content(&MALWARE), [Reject, Quarantine, Reject, Reject]),
        (Rule::Content(&PHISHING), [Junk, Junk, Junk, Deliver]),
        (Rule::Content(&SPAM_SIGNATURE), [Junk, Junk, Junk, Deliver]),
        (Rule::Content(&UNWANTED_PROGRAM), [Junk, Junk, Junk, Deliver]),
        (Rule::Content(&ENCRYPTED_ARCHIVE), [Quarantine, Quarantine, Quarantine, Reject]),
        (Rule::Content(&MACROS), [Quarantine, Quarantine, Quarantine, Reject]),
        (Rule::Score(-2000), [Deliver; 4]),
        (Rule::Score(599), [Deliver; 4]),
        (Rule::Score(600), [Junk, Junk, Junk, Deliver]),
        (Rule::Score(1499), [Junk, Junk, Junk, Deliver]),
        (Rule::Score(1500), [Reject, Junk, Junk, Reject]),
        (Rule::Fixed(Junk, Rule::OF_SPAM_FILTER), [Junk, Junk, Junk, Deliver]),
        (Rule::Fixed(Reject, Rule::OF_SPAM_FILTER), [Reject, Junk, Junk, Reject]),
        (Rule::Fixed(Reject, "milter"), [Reject, Quarantine, Reject, Reject]),
        (Rule::Fixed(Quarantine, "milter"), [Quarantine; 4]),
        (Rule::Fixed(Defer, "when_unavailable"), [Defer; 4]),
    ] {
        let settings = Settings::default();
        let report = report(&[rule]);
        let of = |is_submitted, is_role| {
            actions(&Judge { settings: &settings, report: &report, is_submitted }.ruling(
                Scopes::default(),
                is_role,
                || 0,
            ))
        };
        let [alone, beside_another] = of(false, false);
        assert_eq!([alone, beside_another, of(false, true)[0], of(true, false)[0]], expected, "{rule:?}");
    }
}

#[tokio::test]
async fn policy_replaces_the_default_action() {
    for (policy, value, rule, expected) in [
        (&DMARC_REJECT, "deliver", Rule::Authentication(&DMARC_REJECT), [Deliver; 2]),
        (&DMARC_REJECT, "deliver", Rule::Authentication(&DMARC_FAIL), [Junk; 2]),
        (&DMARC_FAIL, "mark", Rule::Authentication(&DMARC_FAIL), [Mark; 2]),
        (&INVALID_FROM, "reject", Rule::Authentication(&INVALID_FROM), [Reject, Junk]),
        (&DNS_ERROR, "defer", Rule::Authentication(&DNS_ERROR), [Defer; 2]),
        (&MALWARE, "quarantine", Rule::Content(&MALWARE), [Quarantine; 2]),
        (&PHISHING, "reject", Rule::Content(&PHISHING), [Reject, Junk]),
        (&MACROS, "reject", Rule::Content(&MACROS), [Reject, Quarantine]),
        (&MACROS, "deliver", Rule::Content(&MACROS), [Deliver; 2]),
        (&SPAM_REJECT_SCORE, "0", Rule::Score(i32::MAX), [Junk; 2]),
        (&SPAM_REJECT_SCORE, "3", Rule::Score(300), [Reject, Junk]),
        (&SPAM_JUNK_SCORE, "0", Rule::Score(1499), [Deliver; 2]),
        (&JUNK_IN_INBOX, "true", Rule::Score(600), [Mark; 2]),
        (&JUNK_IN_INBOX, "true", Rule::Score(1500), [Reject, Mark]),
        (&JUNK_IN_INBOX, "true", Rule::Content(&MALWARE), [Reject, Quarantine]),
    ] {
        let ruling = ruling(&*settings(&[(policy, value)]).await, &report(&[rule]));
        assert_eq!(actions(&ruling), expected, "{} = {value}, {rule:?}", policy.key);
    }
}

#[test]
fn action_of_a_later_release_defers() {
    static LATER: Policy = Policy { default: "disarm", ..MACROS };
    assert_eq!(actions(&ruling(&Settings::default(), &report(&[Rule::Content(&LATER)]))), [Defer; 2]);
}

#[test]
fn points_of_authentication_are_added_to_the_score() {
    for (of_filter, score, expected) in
        [(400, 200, Junk), (650, -100, Deliver), (1100, 400, Reject), (i32::MAX, 400, Reject)]
    {
        let report = Report { score, ..report(&[Rule::Score(of_filter)]) };
        assert_eq!(actions(&ruling(&Settings::default(), &report))[0], expected, "{of_filter} + {score}");
    }
}

#[test]
fn strictest_finding_decides_in_any_order() {
    let mut rules = [Rule::Score(600), Rule::Content(&MACROS), Rule::Authentication(&DMARC_REJECT)];
    for _ in 0..rules.len() {
        rules.rotate_left(1);
        let ruling = ruling(&Settings::default(), &report(&rules));
        let policies = [ruling.rejection, ruling.otherwise].map(|verdict| verdict.unwrap().policy);
        assert_eq!(policies, ["filter.dmarc_reject", "filter.macros"], "{rules:?}");
    }
}

#[tokio::test]
async fn exception_covers_authentication_but_not_content() {
    for (policy, value, expected) in [
        (&EXEMPT_DOMAINS, "news.sender.example", Deliver),
        (&EXEMPT_DOMAINS, "a.example,sender.example", Deliver),
        (&EXEMPT_DOMAINS, "ender.example", Reject),
        (&EXEMPT_DOMAINS, "a.news.sender.example", Reject),
        (&EXEMPT_DOMAINS, "forwarder.example", Reject),
        (&EXEMPT_NETWORKS, "192.0.2.0/24", Deliver),
        (&EXEMPT_NETWORKS, "192.0.2.8/29", Reject),
        (&TRUSTED_SEALERS, "forwarder.example", Deliver),
        (&TRUSTED_SEALERS, "sender.example", Reject),
    ] {
        let settings = settings(&[(policy, value)]).await;
        let action = |rule| actions(&ruling(&settings, &report(&[rule])))[0];
        assert_eq!(action(Rule::Authentication(&DMARC_REJECT)), expected, "{} = {value}", policy.key);
        assert_eq!([Rule::Content(&MALWARE), Rule::Score(1500)].map(action), [Reject; 2], "{} = {value}", policy.key);
    }
    let internal = Report { outsider: None, ..report(&[Rule::Authentication(&DMARC_REJECT)]) };
    assert_eq!(actions(&ruling(&Settings::default(), &internal)), [Deliver; 2]);
}

#[tokio::test]
async fn blocked_or_unchecked_attachment_is_quarantined() {
    for (blocked, kind, attachments_unchecked, expected) in [
        ("exe,js", "js", None, Some("attachment of the blocked type js")),
        ("exe,js", "pdf", None, None),
        ("exe,js", "pdf", Some("damaged TNEF"), Some("attachments not checked: damaged TNEF")),
        ("", "js", Some("damaged TNEF"), None),
    ] {
        let report = Report { attachment_types: [kind.to_owned()].into(), attachments_unchecked, ..report(&[]) };
        let verdict = ruling(&*settings(&[(&BLOCKED_TYPES, blocked)]).await, &report).otherwise;
        let found = verdict.as_ref().map(|verdict| (verdict.action, verdict.finding.result.as_str()));
        assert_eq!(found, expected.map(|result| (Quarantine, result)), "{kind} with {blocked:?}");
    }
}

#[tokio::test]
async fn unidentified_client_is_greylisted_for_the_time_of_the_policy() {
    for (time, exempt, is_unidentified, known_millis, expected) in [
        ("5m", "", true, 0, Defer),
        ("5m", "", true, 299_999, Defer),
        ("5m", "", true, 300_000, Deliver),
        ("5m", "", false, 0, Deliver),
        ("5m", "192.0.2.0/24", true, 0, Deliver),
        ("", "", true, 0, Deliver),
    ] {
        let settings = settings(&[(&GREYLIST, time), (&EXEMPT_NETWORKS, exempt)]).await;
        let report = Report { outsider: Some(Outsider { is_unidentified, ..outsider() }), ..Report::default() };
        let ruling = Judge { settings: &settings, report: &report, is_submitted: false }.ruling(
            Scopes::default(),
            false,
            || known_millis,
        );
        assert_eq!(actions(&ruling), [expected; 2], "{time:?} {exempt:?} {is_unidentified} {known_millis}");
    }
}

#[test]
fn reply_of_a_finding_is_used_only_if_its_class_fits_the_action() {
    let malware = Rule::Content(&MALWARE);
    for (action, rule, own, expected) in [
        (Reject, malware, None, "550 5.7.1 Message rejected: found"),
        (Reject, Rule::Score(1500), None, "550 5.7.1 Message rejected as spam"),
        (Defer, malware, None, "451 4.7.1 Try again later"),
        (Reject, malware, Some(554), "554 5.7.26 Own text"),
        (Defer, malware, Some(450), "450 4.7.26 Own text"),
        (Reject, malware, Some(450), "550 5.7.1 Message rejected: found"),
        (Defer, malware, Some(554), "451 4.7.1 Try again later"),
    ] {
        let reply = own.map(|code| (code, (7, 26), "Own text".to_owned()));
        let reply = Verdict { action, finding: Finding { reply, ..finding(rule) }, policy: "" }.reply();
        assert_eq!(format!("{} {} {}", reply.code(), reply.status(), reply.text()), expected);
    }
}

/// RFC 5321 4.5.1, RFC 2142.
#[test]
fn role_address_accepts_spam_unless_a_submitter_adds_other_recipients() {
    let site = Site::new();
    for (recipients, is_submitted, expected) in [
        ("postmaster=ann", false, true),
        ("Abuse=ann bob", false, true),
        ("ann postmaster=ann", false, false),
        ("postmaster=ann abuse=ann", true, true),
        ("postmaster=ann bob", true, false),
        ("postmaster=ann abuse@remote.example", true, false),
        ("abuse@remote.example", true, false),
    ] {
        let envelope = site.envelope(recipients, is_submitted);
        assert_eq!(accepts_spam(&envelope, &envelope.recipients[0]), expected, "{recipients} {is_submitted}");
    }
}
