//! Explains the replies with which Google, Yahoo and Microsoft refuse mail that does not meet their requirements.

use securanet_gateway::model::outbound::Attempt;

/// The cause and the correction, if the remote server's reply is one of them.
pub(crate) fn explanation(attempt: &Attempt) -> Option<&'static str> {
    let (4 | 5, 7, detail) = attempt.status else { return None };
    if !attempt.answer_is_remote {
        return None;
    }
    Some(match detail {
        23 | 25 => "SPF or the reverse DNS of the sending address is wrong or missing; run `securanet domain check`",
        26 => "neither SPF nor DKIM passed for the domain in From; run `securanet domain check`",
        27 => "SPF did not pass, which large senders need in addition to DKIM; run `securanet domain check`",
        28 => {
            "the provider limits the rate of this address or domain; check the queue for mail of a compromised account"
        }
        29 => "the provider requires TLS; check the route's TLS policy",
        30 => "DKIM did not pass, which large senders need in addition to SPF; run `securanet domain check`",
        31 | 40 => "the domain in From has no DMARC record; `securanet domain dns` prints one",
        32 => "the domain in From is neither that of SPF nor that of DKIM; add keys for it with `securanet dkim add`",
        9 | 509 => {
            "DMARC failed for the domain in From; for forwarded mail, the author's signature is missing or broken"
        }
        515 => "large senders need SPF, DKIM and DMARC for the domain in From; run `securanet domain check`",
        _ => return None,
    })
}
