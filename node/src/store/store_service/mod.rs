//! The gRPC service through which gateways in other processes use the store of this one.
//!
//! Each call is forwarded to the same [`Store`] that protocols in this process use, so both have the same guarantees. The
//! service itself limits the requests of each peer ([`admission`]) and refuses those that its role does not permit
//! ([`permission`]). Streams only make progress while the peer reads, and end with the call, so that no task can leak.

mod admission;
pub(crate) mod permission;
mod putting;
mod reading;
#[cfg(test)]
mod tests;
mod watching;

use std::{pin::Pin, sync::Arc};

use futures::{Stream, TryStreamExt};
use securanet_gateway::{
    listener::connection::Shutdown,
    model::GroupId,
    store::{
        Store,
        remote::{FORWARDED_KEY, GROUP_KEY},
    },
};
use securanet_wire::{
    COMMANDS_SIZE_BYTES_MAX, WireError, answer_to_wire, execute_from_wire, outcome_to_wire, packing,
    proto::{
        ExecuteReply, ExecuteRequest, PutFrame, PutReply, QueryReply, QueryRequest, ReadFrame, ReadRequest, WatchEvent,
        WatchRequest,
        store_server::{Store as Service, StoreServer},
    },
    query_from_wire,
};
use tonic::{Request, Response, Status, Streaming, service::Routes};

pub(crate) use self::admission::Admission;
use self::{permission::Sender, putting::Putting, reading::Reading, watching::Watching};
use crate::cluster::{node_list::NodeList, service::Opened};

/// The maximum size of the commands in a request, and of the fields around them.
const REQUEST_SIZE_BYTES_MAX: usize = COMMANDS_SIZE_BYTES_MAX + (1 << 20);

/// A stream of responses.
type Responses<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The service over the store of this process.
pub(crate) struct StoreService {
    store: Opened,
    node_list: Arc<NodeList>,
    admission: Arc<Admission>,
    shutdown: Shutdown,
}

impl StoreService {
    /// The routes for the listener for other nodes. Until the store is open, requests get a temporary error.
    pub(crate) fn routes(
        store: Opened,
        node_list: Arc<NodeList>,
        admission: Arc<Admission>,
        shutdown: Shutdown,
    ) -> Routes {
        let service = Self { store, node_list, admission, shutdown };
        Routes::new(StoreServer::new(service).max_decoding_message_size(REQUEST_SIZE_BYTES_MAX))
    }

    fn store(&self) -> Result<&Arc<dyn Store>, Status> {
        self.store.get().ok_or_else(|| Status::unavailable("the store is starting"))
    }

    /// The store without forwarding to others.
    fn own_store(&self) -> Result<Arc<dyn Store>, Status> {
        let store = self.store()?;
        Ok(store.without_forwarding().unwrap_or_else(|| store.clone()))
    }

    /// The store for a stream of content, which is forwarded at most once.
    fn store_for<T>(&self, request: &Request<T>) -> Result<Arc<dyn Store>, Status> {
        if is_forwarded(request) { self.own_store() } else { self.store().cloned() }
    }
}

fn is_forwarded<T>(request: &Request<T>) -> bool {
    request.metadata().contains_key(FORWARDED_KEY)
}

/// The group that a new message is for, if the peer names one.
fn group_of<T>(request: &Request<T>) -> Result<Option<GroupId>, Status> {
    let Some(value) = request.metadata().get(GROUP_KEY) else { return Ok(None) };
    let number = value.to_str().ok().and_then(|text| text.parse::<u32>().ok());
    number.map(|number| Some(GroupId::new(number))).ok_or_else(|| invalid(WireError::Field(GROUP_KEY)))
}

/// The error for an invalid request.
fn invalid(error: WireError) -> Status {
    Status::invalid_argument(error.to_string())
}

#[tonic::async_trait]
impl Service for StoreService {
    type WatchStream = Responses<WatchEvent>;
    type PutStream = Responses<PutReply>;
    type ReadStream = Responses<ReadFrame>;

    async fn execute(&self, request: Request<ExecuteRequest>) -> Result<Response<ExecuteReply>, Status> {
        let _admitted = self.admission.request(&request)?;
        let sender = Sender::of(&request, &self.node_list)?;
        let execute = execute_from_wire(request.into_inner()).map_err(invalid)?;
        if let Some(refusals) = sender.refuse(&execute.commands) {
            return Ok(Response::new(outcome_to_wire(&Ok((refusals, 0)))));
        }
        let outcome = self.store()?.execute(execute).await.map(|executed| (executed.replies, executed.index));
        Ok(Response::new(outcome_to_wire(&outcome)))
    }

    async fn query(&self, request: Request<QueryRequest>) -> Result<Response<QueryReply>, Status> {
        let _admitted = self.admission.request(&request)?;
        let (group, query, freshness) = query_from_wire(request.get_ref()).map_err(invalid)?;
        Sender::of(&request, &self.node_list)?.check_query(&query)?;
        let answered = self.store()?.query(group, query, freshness).await;
        Ok(Response::new(answer_to_wire(&answered.map(|answered| (answered.answer, answered.index)))))
    }

    async fn watch(&self, request: Request<Streaming<WatchRequest>>) -> Result<Response<Self::WatchStream>, Status> {
        // A store that forwards does not count among the connected gateways.
        let is_store = is_forwarded(&request) && Sender::of(&request, &self.node_list)?.is_store();
        let admitted = if is_store { self.admission.content(&request)? } else { self.admission.watch(&request)? };
        // Peers subscribe at the stores that have the group.
        let watching = Watching::new(self.own_store()?, request.into_inner(), self.shutdown.clone(), admitted);
        let mut response: Response<Self::WatchStream> = Response::new(Box::pin(watching.events()));
        packing::announce(response.metadata_mut());
        Ok(response)
    }

    async fn put(&self, request: Request<Streaming<PutFrame>>) -> Result<Response<Self::PutStream>, Status> {
        let admitted = self.admission.content(&request)?;
        let (store, group) = (self.store_for(&request)?, group_of(&request)?);
        let putting = Putting::new(store, request.into_inner(), group, admitted);
        Ok(Response::new(Box::pin(putting.responses())))
    }

    async fn read(&self, request: Request<Streaming<ReadRequest>>) -> Result<Response<Self::ReadStream>, Status> {
        let admitted = self.admission.content(&request)?;
        let is_packed = packing::is_announced(request.metadata());
        let reading = Reading::new(self.store_for(&request)?, request.into_inner(), self.shutdown.clone(), admitted);
        let frames = reading.responses().map_ok(move |frame| if is_packed { packing::pack_read(frame) } else { frame });
        Ok(Response::new(Box::pin(frames)))
    }
}
