//! The division of the copies of a message into those that are refused, quarantined and delivered.

use super::*;
use crate::screening::division::Part;

/// `ACTION`, or `reject/ACTION` with the action for the case that the message is accepted.
fn ruling(text: &str) -> Ruling {
    let verdict = |name| {
        let action = Action::parse(name).unwrap();
        (action != Action::Deliver).then(|| Verdict { action, finding: finding(Rule::Score(0)), policy: "policy" })
    };
    match text.split_once('/') {
        Some((rejection, otherwise)) => Ruling { rejection: verdict(rejection), otherwise: verdict(otherwise) },
        None => Ruling { rejection: None, otherwise: verdict(text) },
    }
}

/// `rulings`: spaces separate the recipients, and commas the copies of one.
fn divide(recipients: &[Recipient], rulings: &str, is_lmtp: bool) -> Division {
    let rulings: Vec<Vec<Ruling>> = rulings.split(' ').map(|own| own.split(',').map(ruling).collect()).collect();
    Division::new(recipients, &rulings, is_lmtp, "Junk")
}

/// Each refused recipient by its position, then each copy that is quarantined or delivered.
fn outline(division: &Division) -> String {
    let copies = |part: &Part, label: &str| {
        let mut names = Vec::new();
        for Recipient { accepted, .. } in &part.recipients {
            for account in accepted.accounts() {
                let flag = if division.spam.contains(&account.account) { " marked" } else { "" };
                let folder = account.folder.as_ref().map(|folder| format!(" in {folder}")).unwrap_or_default();
                names.push(format!("{}{label}{flag}{folder}", account.address.local()));
            }
            let flag = if label.is_empty() && division.forwards_spam { " marked" } else { "" };
            names.extend(accepted.onward().iter().map(|onward| format!("{}{label}{flag}", onward.to.local())));
        }
        names
    };
    let refused = division.refused.positions.iter().zip(&division.refusals);
    let refused = refused.map(|(position, verdict)| format!("{} {position}", verdict.action)).collect();
    [refused, copies(&division.quarantined, " quarantined"), copies(&division.delivered, "")].concat().join(", ")
}

#[test]
fn smtp_rejects_only_if_all_copies_are_rejected_and_defers_for_one() {
    let site = Site::new();
    for (recipients, rulings, expected) in [
        ("ann bob", "deliver deliver", "ann, bob"),
        ("ann bob", "mark junk", "ann marked, bob marked in Junk"),
        ("ann bob", "reject/junk reject/quarantine", "reject 0, reject 1"),
        ("ann bob", "reject/junk deliver", "ann marked in Junk, bob"),
        ("ann bob", "deliver reject/quarantine", "bob quarantined, ann"),
        ("ann bob", "deliver defer", "defer 0, defer 1"),
        ("ann bob", "reject/junk defer", "defer 0, defer 1"),
        ("ann bob", "reject/defer deliver", "defer 0, defer 1"),
        ("team=ann,bob,cid", "quarantine,junk,deliver", "ann quarantined, bob marked in Junk, cid"),
        ("team=ann,>far", "deliver,junk", "ann, far marked"),
        ("team=ann,>far", "junk,deliver", "ann marked in Junk, far"),
        ("team=ann,>far,>near", "deliver,quarantine,deliver", "far quarantined, ann, near"),
    ] {
        let division = divide(&site.envelope(recipients, false).recipients, rulings, false);
        assert_eq!(outline(&division), expected, "{recipients}: {rulings}");
    }
}

/// RFC 2033 4.2.
#[test]
fn lmtp_refuses_each_recipient_by_its_own_copies() {
    let site = Site::new();
    for (recipients, rulings, expected) in [
        ("ann bob", "reject/junk deliver", "reject 0, bob"),
        ("ann bob cid", "junk defer reject/quarantine", "defer 1, reject 2, ann marked in Junk"),
        ("team=ann,bob cid", "reject/junk,deliver reject/junk", "reject 1, ann marked in Junk, bob"),
        ("team=ann,bob cid", "reject/junk,reject/junk quarantine", "reject 0, cid quarantined"),
        ("team=ann,bob cid", "deliver,defer deliver", "defer 0, cid"),
    ] {
        let division = divide(&site.envelope(recipients, false).recipients, rulings, true);
        assert_eq!(outline(&division), expected, "{recipients}: {rulings}");
    }
}

#[test]
fn copy_with_a_finding_causes_no_success_report() {
    let mut recipients = Site::new().envelope("ann", false).recipients;
    let notify = |success, failure| Notify::On { success, failure, delay: false };
    for (ruling, requested, expected) in [
        ("deliver", notify(true, true), notify(true, true)),
        ("mark", notify(true, true), notify(false, true)),
        ("junk", notify(true, false), Notify::Never),
        ("quarantine", notify(true, false), Notify::Never),
    ] {
        recipients[0].rcpt.notify = requested;
        let division = divide(&recipients, ruling, false);
        let accepted = [division.delivered.recipients, division.quarantined.recipients].concat();
        assert_eq!(Vec::from_iter(accepted.iter().map(|one| one.rcpt.notify)), [expected], "{ruling}");
    }
}

#[test]
fn decision_counts_all_recipients_and_names_the_first_twenty() {
    let recipients = Site::new().envelope(&format!("{}bob cid", "ann ".repeat(25)), false).recipients;
    let division = divide(&recipients, &format!("{}mark quarantine", "junk ".repeat(25)), false);
    let decisions = division.delivered.decisions.iter().map(|one| (one.action, one.count, one.recipients.len()));
    assert_eq!(Vec::from_iter(decisions), [(Action::Junk, 25, 20), (Action::Mark, 1, 1)]);
    assert_eq!(division.action(), Action::Quarantine);
}

#[test]
fn malware_is_the_cause_of_the_quarantine_in_any_position() {
    let recipients = Site::new().envelope("ann bob cid", false).recipients;
    for position in 0..recipients.len() {
        let mut rulings = vec![vec![ruling("quarantine")]; recipients.len()];
        rulings[position][0].otherwise.as_mut().unwrap().finding = finding(Rule::Content(&MALWARE));
        let cause = Division::new(&recipients, &rulings, false, "Junk").quarantine_cause.unwrap();
        assert!(cause.finding.is_abuse, "{position}");
    }
}
