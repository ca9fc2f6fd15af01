//! The trait `Store`: each call is recorded, passes the hooks, and then reaches the engine.

use std::sync::Arc;

use securanet_gateway::store::{Answered, BoxFuture, Content, ContentSink, Executed, Store, origin::Origin};
use securanet_model::{
    Answer, EmailId, Execute, Freshness, GroupId, Query, StoreError, TenantId,
    account::{AccountAnswer, AccountQuery, AccountRef},
    level::Levels,
    outbound::{OutboundAnswer, OutboundQuery},
    request::Topic,
};
use tokio::sync::watch;

use super::{Call, Put, Queried, TestStore};

impl Store for TestStore {
    fn execute(&self, request: Execute) -> BoxFuture<'_, Result<Executed, StoreError>> {
        Box::pin(async move {
            self.records().requests.push(request.clone());
            self.hooks.pass(Call::Execute(&request)).await?;
            if *self.broken.lock() == Some(request.group) {
                return Err(StoreError::Internal("the group has failed".to_owned()));
            }
            if request.level() > self.level(request.group) {
                return Err(StoreError::NeedsUpgrade { nodes: Vec::new() });
            }
            let executed = self.commit_with_hooks(request);
            self.records().commits += 1;
            Ok(executed)
        })
    }

    fn query(&self, group: GroupId, query: Query, freshness: Freshness) -> BoxFuture<'_, Result<Answered, StoreError>> {
        Box::pin(async move {
            let queried = Queried { group, query, freshness };
            self.records().queries.push(queried.clone());
            self.hooks.pass(Call::Query(&queried)).await?;
            let index = self.index(group);
            let answer = self.answer_with_hooks(&queried);
            self.hooks.pass(Call::Answer(&queried)).await?;
            Ok(Answered { answer, index })
        })
    }

    fn watch(&self, topic: Topic) -> watch::Receiver<u64> {
        self.watchers(topic).subscribe()
    }

    fn put(
        &self,
        tenant: TenantId,
        trace: Vec<u8>,
        announced: Option<u64>,
    ) -> BoxFuture<'_, Result<Box<dyn ContentSink>, StoreError>> {
        Box::pin(async move {
            self.hooks.pass(Call::Put).await?;
            Ok(self.sink(Put { tenant, trace: String::from_utf8(trace).unwrap(), content: Vec::new(), announced }))
        })
    }

    fn put_for(
        &self,
        origin: &Origin,
        tenant: TenantId,
        trace: Vec<u8>,
        announced: Option<u64>,
    ) -> BoxFuture<'_, Result<Box<dyn ContentSink>, StoreError>> {
        self.records().origins.push(origin.to_string());
        self.put(tenant, trace, announced)
    }

    fn put_deferred(
        &self,
        origin: &Origin,
        tenant: TenantId,
        trace: Vec<u8>,
        announced: Option<u64>,
    ) -> BoxFuture<'_, Result<Box<dyn ContentSink>, StoreError>> {
        self.records().deferred_puts += 1;
        self.put_for(origin, tenant, trace, announced)
    }

    fn put_in(
        &self,
        group: GroupId,
        origin: Option<&Origin>,
        tenant: TenantId,
        trace: Vec<u8>,
        announced: Option<u64>,
        is_deferred: bool,
    ) -> BoxFuture<'_, Result<Box<dyn ContentSink>, StoreError>> {
        self.records().put_groups.push(group);
        match origin {
            Some(origin) if is_deferred => self.put_deferred(origin, tenant, trace, announced),
            Some(origin) => self.put_for(origin, tenant, trace, announced),
            None => self.put(tenant, trace, announced),
        }
    }

    fn open(
        &self,
        group: GroupId,
        account: AccountRef,
        email: EmailId,
    ) -> BoxFuture<'_, Result<Box<dyn Content>, StoreError>> {
        Box::pin(async move {
            match self.find_content(group, Query::Account(account, AccountQuery::Content(email))).await? {
                Answer::Account(AccountAnswer::Content(Some(found))) => {
                    Ok(self.reader([found.prefix.bytes, found.recipe.bytes].concat()))
                }
                Answer::Account(AccountAnswer::Content(None) | AccountAnswer::Refused(_)) => Err(StoreError::NotFound),
                other => panic!("unexpected answer: {other:?}"),
            }
        })
    }

    fn open_outbound(&self, group: GroupId, item: u64) -> BoxFuture<'_, Result<Box<dyn Content>, StoreError>> {
        Box::pin(async move {
            match self.find_content(group, Query::Outbound(OutboundQuery::Content(item))).await? {
                Answer::Outbound(OutboundAnswer::Content(Some(found))) => Ok(self.reader(found.recipe.bytes)),
                Answer::Outbound(OutboundAnswer::Content(None)) => Err(StoreError::NotFound),
                other => panic!("unexpected answer: {other:?}"),
            }
        })
    }

    fn accepting(&self) -> Result<(), StoreError> {
        self.hooks.check(Call::Accepting)
    }

    fn levels(&self) -> Arc<Levels> {
        self.groups.lock().levels.clone()
    }
}

impl TestStore {
    /// Commits the commands without a scripted reply, and returns all replies in the order of the request.
    fn commit_with_hooks(&self, mut request: Execute) -> Executed {
        let mut scripted = Vec::new();
        for mut command in std::mem::take(&mut request.commands) {
            self.hooks.command_edits.newest_first().for_each(|edit| edit(&mut command));
            let reply = self.hooks.replies.newest_first().find_map(|script| script(request.group, &command));
            if reply.is_none() {
                request.commands.push(command);
            }
            scripted.push(reply);
        }
        let executed = self.commit(request);
        let mut applied = executed.replies.into_iter();
        let replies = scripted.into_iter().map(|reply| reply.or_else(|| applied.next()).unwrap()).collect();
        Executed { replies, index: executed.index }
    }

    fn answer_with_hooks(&self, queried: &Queried) -> Answer {
        let scripted = self.hooks.answers.newest_first().find_map(|script| script(queried));
        let mut answer = scripted.unwrap_or_else(|| self.answer(queried.group, &queried.query));
        self.hooks.answer_edits.newest_first().for_each(|edit| edit(queried, &mut answer));
        answer
    }

    async fn find_content(&self, group: GroupId, query: Query) -> Result<Answer, StoreError> {
        self.hooks.pass(Call::Open).await?;
        Ok(self.answer_with_hooks(&Queried { group, query, freshness: Freshness::Now }))
    }
}
