//! SEARCH and UID SEARCH (RFC 9051 6.4.4, RFC 4731 ESEARCH, RFC 5182 SEARCHRES, RFC 7162, RFC 8474, RFC 5032).
//!
//! A search for numbers, system flags and email ids reads no rows if the mailbox's message list is cached.
//!
//! Keys are evaluated in the order of their cost: first on the row, then on the envelope. A message is opened only if
//! both do not decide the result, and is then read once for all keys. Messages are read in pages, so memory use does
//! not depend on the size of the mailbox. A search ends when its connection closes and when the node stops.

use std::sync::Arc;

use securanet_gateway::{
    clock,
    model::{AccountId, StoreError, Uid, UnixMillis, account::UidSet},
};

use crate::{
    Imap,
    grammar::{
        Tag,
        date::Date,
        search::{Returns, Search, SearchKey, TextKey},
    },
    mailbox::{
        Account, Selection, View,
        row::{Detail, Need, Row, Rows},
        unexpected_reply,
    },
    metric,
    response::{Code, CommandError, Tagged, email_object_id, runs, thread_object_id},
    search::{KeyResults, Reader, TextKeys},
    session::{Session, state::Selected},
};

pub(crate) async fn run(
    session: &mut Session,
    selected: &mut Selected,
    tag: &Tag,
    uid: bool,
    search: Search,
) -> Result<Tagged, CommandError> {
    // RFC 9051 6.4.4: with IMAP4rev2, a search without RETURN is one with RETURN (ALL).
    let rev2 = session.out.enabled.rev2.then_some(Returns { all: true, ..Returns::default() });
    let returns = search.returns.or(rev2);
    let saves = returns.is_some_and(|returns| returns.save);
    let hits = match search.key {
        None => Err(Tagged::no("Unknown charset").code(Code::BAD_CHARSET).into()),
        Some(key) => {
            session.out.enabled.condstore |= asks_for_modseq(&key);
            let service = session.service.clone();
            session.run_while_connected(find(service, selected, key)).await
        }
    };
    let mut hits = match hits {
        Ok(hits) => hits,
        Err(stop) => {
            // RFC 5182 2.1: after a failed search with SAVE, the saved result is empty.
            if saves {
                selected.saved = UidSet::default();
            }
            return Err(stop);
        }
    };
    if let Some(returns) = &returns {
        hits.restrict(returns);
        if returns.save {
            selected.saved = UidSet::from_uids(hits.uids.iter().copied());
        }
    }
    let modseq = hits.modseq().filter(|_| hits.with_modseq);
    let numbers = numbered(&selected.view, hits.uids, uid);
    match &returns {
        None => respond(session, &numbers, modseq).await?,
        Some(returns) if *returns == (Returns { save: true, ..Returns::default() }) => {}
        Some(returns) => {
            session.out.extended_search(tag, uid, returns, &numbers);
            if returns.all {
                respond_ranges(session, &numbers).await?;
            }
            session.out.extended_search_end(returns, numbers.len(), modseq);
        }
    }
    Ok(Tagged::ok("Search completed"))
}

/// `* SEARCH`
async fn respond(session: &mut Session, numbers: &[u32], modseq: Option<u64>) -> Result<(), CommandError> {
    session.out.text("* SEARCH");
    for part in numbers.chunks(NUMBERS_AT_ONCE) {
        part.iter().for_each(|number| session.out.text(&format!(" {number}")));
        session.write_if_large().await?;
    }
    session.out.search_end(modseq);
    Ok(())
}

/// The numbers of `* ESEARCH ... ALL`.
async fn respond_ranges(session: &mut Session, numbers: &[u32]) -> Result<(), CommandError> {
    for (written, (first, last)) in runs(numbers.iter().copied()).enumerate() {
        session.out.range(written == 0, first, last);
        if written % NUMBERS_AT_ONCE == 0 {
            session.write_if_large().await?;
        }
    }
    Ok(())
}

/// Numbers that are written before the client must have read some of them.
const NUMBERS_AT_ONCE: usize = 1024;

/// Messages found by a search.
#[derive(Default)]
struct Hits {
    /// Ascending.
    uids: Vec<Uid>,
    /// Mod-sequences of the first message, of the last message, and the highest of all.
    modseqs: (u64, u64, u64),
    /// The search has a MODSEQ key, so the response has a mod-sequence.
    with_modseq: bool,
}

impl Hits {
    fn push(&mut self, row: &Row) {
        let modseq = row.state.modseq.get();
        if self.uids.is_empty() {
            self.modseqs.0 = modseq;
        }
        self.modseqs = (self.modseqs.0, modseq, self.modseqs.2.max(modseq));
        self.uids.push(row.state.uid);
    }

    fn modseq(&self) -> Option<u64> {
        (!self.uids.is_empty()).then_some(self.modseqs.2)
    }

    /// Restricts the result to the messages that are saved and that determine the mod-sequence of the response (RFC
    /// 5182 2.4, RFC 7162 3.1.10): if only MIN and MAX are requested, these are the first and the last one.
    fn restrict(&mut self, returns: &Returns) {
        let ends_only = (returns.min || returns.max) && !returns.all && !returns.count;
        let (Some(&first), Some(&last)) = (self.uids.first(), self.uids.last()) else { return };
        if !ends_only {
            return;
        }
        let (first_modseq, last_modseq, _) = self.modseqs;
        (self.uids, self.modseqs.2) = match (returns.min, returns.max) {
            (true, true) => (vec![first, last], first_modseq.max(last_modseq)),
            (true, false) => (vec![first], first_modseq),
            _ => (vec![last], last_modseq),
        };
        self.uids.dedup();
    }
}

/// Numbers for the response: UIDs or sequence numbers.
fn numbered(view: &View, uids: Vec<Uid>, uid: bool) -> Vec<u32> {
    let number = |found: Uid| if uid { Some(found.get()) } else { view.sequence(found) };
    uids.into_iter().filter_map(number).collect()
}

fn asks_for_modseq(key: &SearchKey) -> bool {
    key.any(&mut |key| matches!(key, SearchKey::ModSeq(_)))
}

async fn find(service: Arc<Imap>, selected: &Selected, key: SearchKey) -> Result<Hits, CommandError> {
    let view = &selected.view;
    let account = &selected.authenticated.account;
    let mut keys = Vec::new();
    let test = compile(&key, view, &selected.saved, &mut keys);
    let Some(texts) = TextKeys::new(&keys) else {
        return Err(Tagged::no("Too many search strings in one search").code(Code::LIMIT).into());
    };
    let need = if !texts.is_empty() {
        Need::Summary
    } else if key.any(&mut |key| needs_message(key)) {
        Need::Message
    } else {
        Need::State
    };
    let _account_permit = if texts.is_empty() { None } else { service.searches.account_permit(account.id()).await };
    let running = Running { service: &service, view, account, account_id: account.id(), now: clock::now(), texts };
    let mut hits = Hits { with_modseq: asks_for_modseq(&key), ..Hits::default() };
    let mut rows = Rows::new(view, &test.candidates(view), need);
    if need == Need::State && !key.any(&mut |key| matches!(key, SearchKey::Keyword(_) | SearchKey::ModSeq(_))) {
        rows.use_cached_list(&service.lists, account).await?;
    }
    while let Some(page) = rows.next(account).await? {
        for row in page {
            let Some(sequence) = view.sequence(row.state.uid) else { continue };
            if running.fits(&test, &row, sequence as usize - 1).await? {
                hits.push(&row);
            }
        }
        tokio::task::yield_now().await;
    }
    Ok(hits)
}

const fn needs_message(key: &SearchKey) -> bool {
    use SearchKey as K;
    matches!(
        key,
        K::Larger(_) | K::Smaller(_) | K::Internal(..) | K::Saved(..) | K::Older(_) | K::Younger(_) | K::ThreadId(_)
    )
}

/// A search key with resolved sequence sets.
enum Test<'k> {
    And(Vec<Self>),
    Or(Box<(Self, Self)>),
    Not(Box<Self>),
    /// Positions in the view.
    In(Selection),
    /// A key that is evaluated on the row.
    Row(&'k SearchKey),
    /// A key that needs the message: its index in [`KeyResults`].
    Text(usize),
}

/// Resolves sequence sets and collects the different text keys.
fn compile<'k>(key: &'k SearchKey, view: &View, saved: &UidSet, texts: &mut Vec<&'k TextKey>) -> Test<'k> {
    match key {
        SearchKey::And(keys) => Test::And(keys.iter().map(|key| compile(key, view, saved, texts)).collect()),
        SearchKey::Or(pair) => {
            Test::Or(Box::new((compile(&pair.0, view, saved, texts), compile(&pair.1, view, saved, texts))))
        }
        SearchKey::Not(key) => Test::Not(Box::new(compile(key, view, saved, texts))),
        SearchKey::Sequence(set) => Test::In(view.find(set, false, saved)),
        SearchKey::Uid(set) => Test::In(view.find(set, true, saved)),
        SearchKey::Text(key) => {
            let known = texts.iter().position(|other| *other == key);
            Test::Text(known.unwrap_or_else(|| {
                texts.push(key);
                texts.len() - 1
            }))
        }
        key => Test::Row(key),
    }
}

impl Test<'_> {
    /// All messages that may match.
    fn candidates(&self, view: &View) -> Selection {
        match self {
            Self::In(selection) => selection.clone(),
            Self::And(tests) => {
                let sets = tests.iter().filter_map(|test| if let Self::In(set) = test { Some(set) } else { None });
                sets.min_by_key(|set| set.count()).cloned().unwrap_or_else(|| view.everything())
            }
            _ => view.everything(),
        }
    }

    /// Whether a message matches; `None` if the results so far do not decide it.
    fn verdict(&self, row: &impl Fn(&SearchKey) -> bool, position: usize, results: &KeyResults) -> Option<bool> {
        match self {
            Self::In(selection) => Some(selection.contains(position)),
            Self::Row(key) => Some(row(key)),
            Self::Text(at) => results.get(*at),
            Self::Not(test) => test.verdict(row, position, results).map(|fits| !fits),
            Self::And(tests) => decide(tests.iter().map(|test| test.verdict(row, position, results)), false),
            Self::Or(pair) => {
                decide([&pair.0, &pair.1].into_iter().map(|test| test.verdict(row, position, results)), true)
            }
        }
    }
}

/// AND is decided by one `false`, OR by one `true`. Otherwise the result is open if any verdict is.
fn decide(verdicts: impl Iterator<Item = Option<bool>>, decisive: bool) -> Option<bool> {
    let mut all = Some(!decisive);
    for verdict in verdicts {
        match verdict {
            Some(fits) if fits == decisive => return Some(decisive),
            None => all = None,
            Some(_) => {}
        }
    }
    all
}

/// A running search.
struct Running<'a> {
    service: &'a Imap,
    view: &'a View,
    account: &'a Account,
    account_id: AccountId,
    now: UnixMillis,
    texts: TextKeys,
}

impl Running<'_> {
    /// Whether a message matches. It is opened only if its row and envelope do not decide that.
    async fn fits(&self, test: &Test<'_>, row: &Row, position: usize) -> Result<bool, CommandError> {
        let mut results = self.texts.empty_results();
        let verdict = |results: &KeyResults| test.verdict(&|key| self.row_fits(key, row), position, results);
        if let Some(fits) = verdict(&results) {
            return Ok(fits);
        }
        let detail = row.detail.as_ref().ok_or_else(unexpected_reply)?;
        let summary = detail.summary.as_ref().ok_or_else(unexpected_reply)?;
        self.texts.evaluate_envelope(&summary.envelope()?, &mut results);
        if let Some(fits) = verdict(&results) {
            return Ok(fits);
        }
        let _permit = self.service.searches.message_permit().await;
        let summary = summary.open()?;
        metric::message_searched();
        let place = self.account.login.place;
        let content = match self.account.store.store().open(place.group, place.account, row.state.email).await {
            Ok(content) => content,
            // Expunged in the meantime, so it no longer matches.
            Err(StoreError::NotFound) => return Ok(false),
            Err(error) => return Err(error.into()),
        };
        let mut reader = Reader::new(&*content, detail.prefix_size_bytes);
        let is_settled = |results: &KeyResults| verdict(results).is_some();
        self.texts.evaluate_content(&mut reader, &summary.structure, &mut results, is_settled).await?;
        // Small messages are matched on this thread: let other tasks run.
        tokio::task::yield_now().await;
        verdict(&results).ok_or_else(unexpected_reply)
    }

    fn row_fits(&self, key: &SearchKey, row: &Row) -> bool {
        let state = &row.state;
        let detail = |test: &dyn Fn(&Detail) -> bool| row.detail.as_ref().is_some_and(test);
        match key {
            SearchKey::Flag(flag) => state.flags.system.contains(*flag),
            SearchKey::Keyword(keyword) => state.flags.has(keyword),
            SearchKey::Recent => self.view.is_recent(state.uid),
            SearchKey::ModSeq(modseq) => state.modseq.get() >= *modseq,
            SearchKey::EmailId(id) => email_object_id(self.account_id, state.email) == *id,
            SearchKey::Larger(bytes) => detail(&|detail| detail.size_bytes > *bytes),
            SearchKey::Smaller(bytes) => detail(&|detail| detail.size_bytes < *bytes),
            SearchKey::Internal(how, day) => detail(&|detail| how.fits(Date::of(detail.internal_date), *day)),
            SearchKey::Saved(how, day) => detail(&|detail| how.fits(Date::of(detail.saved_date), *day)),
            SearchKey::Older(seconds) => detail(&|detail| self.age_seconds(detail) >= *seconds),
            SearchKey::Younger(seconds) => detail(&|detail| self.age_seconds(detail) <= *seconds),
            SearchKey::ThreadId(id) => detail(&|detail| thread_object_id(self.account_id, detail.thread) == *id),
            // Not evaluated on rows: compile() has converted them into tests.
            SearchKey::And(_) | SearchKey::Or(_) | SearchKey::Not(_) => false,
            SearchKey::Sequence(_) | SearchKey::Uid(_) | SearchKey::Text(_) => false,
        }
    }

    fn age_seconds(&self, detail: &Detail) -> u64 {
        self.now.millis_since(detail.internal_date) / 1000
    }
}
