//! Chooses the action for one copy of a message, from the findings and the policies of its recipient.

use securanet_gateway::{
    mail::{
        inspection::{Finding, Report, Rule, is_within},
        local_delivery::is_role,
    },
    model::{
        DomainName,
        policy::{
            self, Policy,
            filter::{
                BLOCKED_TYPE, BLOCKED_TYPES, EXEMPT_DOMAINS, EXEMPT_NETWORKS, GREYLIST, JUNK_IN_INBOX, SPAM_JUNK_SCORE,
                SPAM_REJECT_SCORE, TRUSTED_SEALERS,
            },
        },
        screening::{Action, Decision},
    },
    protection::{Scopes, Settings},
};

use crate::{
    envelope::{Accepted, Envelope, Recipient},
    grammar::{ForwardPath, Reply},
};

/// An action and its cause.
#[derive(Clone, Debug)]
pub(crate) struct Verdict {
    pub(crate) action: Action,
    pub(crate) finding: Finding,
    /// The policy or setting that chose the action.
    pub(crate) policy: &'static str,
}

impl Verdict {
    /// The verdict of a filter on a command.
    pub(crate) fn of_filter(finding: Finding) -> Self {
        let (action, policy) =
            if let Rule::Fixed(action, policy) = finding.rule { (action, policy) } else { (Action::Defer, "") };
        Self { action, finding, policy }
    }

    /// The reply that defers or rejects.
    pub(crate) fn reply(&self) -> Reply {
        let is_permanent = self.action == Action::Reject;
        match (&self.finding.reply, self.finding.rule) {
            (Some((code, status, text)), _) if (*code >= 500) == is_permanent => {
                Reply::new(*code, *status, text.clone())
            }
            _ if !is_permanent => Reply::new(451, (7, 1), "Try again later"),
            (_, Rule::Score(_)) => Reply::new(550, (7, 1), "Message rejected as spam"),
            _ => Reply::new(550, (7, 1), format!("Message rejected: {}", self.finding.result)),
        }
    }

    /// Its entry in the record of a message, without recipients.
    pub(crate) fn decision(&self) -> Decision {
        let check = self.finding.check.clone();
        let result = self.finding.result.clone();
        let policy = self.policy.to_owned();
        Decision { action: self.action, check, result, policy, recipients: Vec::new(), count: 0 }
    }
}

/// What happens to a copy.
#[derive(Clone, Debug, Default)]
pub(super) struct Ruling {
    /// `Some` if its recipient rejects the message.
    pub(super) rejection: Option<Verdict>,
    /// The verdict if the message is not rejected, because another recipient accepts it; `None`: it is delivered.
    pub(super) otherwise: Option<Verdict>,
}

/// Whether a recipient gets spam in Junk instead of rejecting it: reports about spam must reach `postmaster` and `abuse`
/// (RFC 5321 4.5.1, RFC 2142). A submitter cannot use them to get spam accepted for other recipients.
pub(super) fn accepts_spam(envelope: &Envelope, recipient: &Recipient) -> bool {
    let is_local_role = |one: &Recipient| match (&one.accepted, &one.rcpt.recipient) {
        (Accepted::Local { .. }, ForwardPath::Address(address)) => is_role(address),
        (Accepted::Local { .. }, ForwardPath::Postmaster) => true,
        (Accepted::Local { role, .. }, ForwardPath::Literal(_)) => *role,
        (Accepted::Remote { .. }, _) => false,
    };
    is_local_role(recipient) && (envelope.submitter.is_none() || envelope.recipients.iter().all(is_local_role))
}

/// The findings of one message.
pub(super) struct Judge<'a> {
    pub(super) settings: &'a Settings,
    pub(super) report: &'a Report,
    pub(super) is_submitted: bool,
}

impl Judge<'_> {
    /// `known_millis`: for how long mail of this sender for this recipient has been tried.
    pub(super) fn ruling(&self, scopes: Scopes, accepts_spam: bool, known_millis: impl FnOnce() -> u64) -> Ruling {
        let own = [self.blocked_type(scopes), self.greylisting(scopes, known_millis)];
        let mut ruling = Ruling::default();
        for finding in self.report.findings.iter().chain(own.iter().flatten()) {
            let (action, policy) = self.action(finding, scopes);
            let verdict = |action, policy| Some(Verdict { action, finding: finding.clone(), policy });
            let is_tolerated = accepts_spam && finding.rule.is_about_spam();
            if action == Action::Reject && !is_tolerated && ruling.rejection.is_none() {
                ruling.rejection = verdict(action, policy);
            }
            let (action, policy) = match action {
                Action::Reject if !finding.rule.is_about_spam() => (Action::Quarantine, policy),
                Action::Reject | Action::Junk if self.settings.value(&JUNK_IN_INBOX, scopes) == "true" => {
                    (Action::Mark, JUNK_IN_INBOX.key)
                }
                Action::Reject => (Action::Junk, policy),
                _ => (action, policy),
            };
            if action > ruling.otherwise.as_ref().map_or(Action::Deliver, |verdict| verdict.action) {
                ruling.otherwise = verdict(action, policy);
            }
        }
        ruling
    }

    fn action(&self, finding: &Finding, scopes: Scopes) -> (Action, &'static str) {
        let of = |policy: &Policy| {
            // A value of a later release is no reason to deliver.
            (Action::parse(self.settings.value(policy, scopes)).unwrap_or(Action::Defer), policy.key)
        };
        let (action, policy) = match finding.rule {
            Rule::Fixed(Action::Junk, setting) => (Action::Junk, setting),
            Rule::Fixed(action, setting) => return (action, setting),
            Rule::Authentication(_) if self.is_exempt(scopes) => return (Action::Deliver, ""),
            Rule::Authentication(policy) | Rule::Content(policy) => of(policy),
            Rule::Score(score) => {
                let score = u64::try_from(score.saturating_add(self.report.score)).unwrap_or(0);
                let steps = [(Action::Reject, &SPAM_REJECT_SCORE), (Action::Junk, &SPAM_JUNK_SCORE)];
                let reached = steps
                    .into_iter()
                    .find(|(_, policy)| (1..=score / 100).contains(&self.settings.number(policy, scopes)));
                reached.map_or((Action::Deliver, ""), |(action, policy)| (action, policy.key))
            }
        };
        match action {
            // Its author learns the reason at once, and other servers have no Junk of ours.
            Action::Quarantine if self.is_submitted => (Action::Reject, policy),
            Action::Mark | Action::Junk if self.is_submitted => (Action::Deliver, policy),
            _ => (action, policy),
        }
    }

    fn is_exempt(&self, scopes: Scopes) -> bool {
        let Some(outsider) = &self.report.outsider else { return true };
        let lists = |policy, name: Option<&DomainName>| {
            let covers = |listed: &DomainName| name.is_some_and(|name| is_within(name.as_str(), listed.as_str()));
            policy::domains_of(self.settings.value(policy, scopes)).iter().flatten().any(covers)
        };
        let networks = policy::networks_of(self.settings.value(&EXEMPT_NETWORKS, scopes)).unwrap_or_default();
        networks.iter().any(|network| network.to_canonical().contains(outsider.address))
            || lists(&EXEMPT_DOMAINS, outsider.author.as_ref())
            || lists(&TRUSTED_SEALERS, outsider.sealer.as_ref())
    }

    fn blocked_type(&self, scopes: Scopes) -> Option<Finding> {
        let blocked =
            policy::extensions_of(self.settings.value(&BLOCKED_TYPES, scopes)).filter(|types| !types.is_empty())?;
        let found = blocked.iter().find(|kind| self.report.attachment_types.contains(*kind));
        let result = found.map(|kind| format!("attachment of the blocked type {kind}"));
        let result =
            result.or_else(|| Some(format!("attachments not checked: {}", self.report.attachments_unchecked?)))?;
        Some(Finding::new("attachments", &result, Rule::Content(&BLOCKED_TYPE)))
    }

    fn greylisting(&self, scopes: Scopes, known_millis: impl FnOnce() -> u64) -> Option<Finding> {
        self.report.outsider.as_ref().filter(|outsider| outsider.is_unidentified)?;
        let seconds = policy::seconds_of(self.settings.value(&GREYLIST, scopes))?.pop()?;
        (!self.is_exempt(scopes) && known_millis() < u64::from(seconds) * 1000).then(|| Finding {
            reply: Some((451, (7, 1), "Greylisted, try again later".to_owned())),
            ..Finding::new(
                "greylisting",
                "new client without reverse DNS, SPF or DKIM",
                Rule::Fixed(Action::Defer, GREYLIST.key),
            )
        })
    }
}
